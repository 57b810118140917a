# The documentation site. Build it with `./dev docs`, or preview it with `./dev docs --serve`.
site_name: petcd
site_description: etcd written in Python

# Every warning fails the build, including dead links and dead anchors.
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # load no fonts from other sites
  features:
    - content.code.copy
    - navigation.footer
    - navigation.tabs
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

markdown_extensions:
  - admonition
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3

hooks:
  - devtools/generators/api_reference.py

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [src]
          options:
            docstring_style: google
            heading_level: 3
            inherited_members: true
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_bases: false
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false

nav:
  - Home: README.md
  - Getting started:
      - Should I use petcd?: getting-started/evaluation.md
      - Installation: getting-started/installation.md
      - Quickstart: getting-started/quickstart.md
      - How petcd works: getting-started/how-it-works.md
      - Data model: getting-started/concepts.md
      - etcdctl: getting-started/etcdctl.md
      - HTTP and JSON: getting-started/curl.md
      - Web console: getting-started/console.md
      - Browse, export and compare keys: getting-started/keys.md
      - Manage configuration from git: getting-started/configuration.md
  - Python library:
      - Client: python/client.md
      - Recipes: python/recipes.md
      - FastAPI service: python/fastapi.md
      - Testing: python/testing.md
      - Embedding a member: python/embedding.md
      - Migrate from other clients: python/etcd3.md
      - API reference: python/api.md
  - Operating:
      - Run in production: operating/production.md
      - Clusters: operating/cluster.md
      - Packages and systemd: operating/deployment.md
      - Containers: operating/containers.md
      - Helm chart: operating/helm.md
      - Kubernetes: operating/kubernetes.md
      - Sizing and limits: operating/sizing.md
      - TLS: operating/tls.md
      - Authentication: operating/authentication.md
      - Monitoring: operating/monitoring.md
      - Check a cluster: operating/doctor.md
      - Storage usage and top clients: operating/usage.md
      - Troubleshooting: operating/troubleshooting.md
      - Maintenance: operating/maintenance.md
      - Failover and leadership: operating/failover.md
      - Overload protection: operating/overload.md
      - Upgrading: operating/upgrading.md
      - Migrate from etcd: operating/migration.md
      - Backups and snapshots: operating/backup.md
      - Restore and recovery: operating/disaster-recovery.md
      - Data integrity: operating/integrity.md
      - Proxies: operating/proxies.md
      - DNS server: operating/dns.md
      - Configuration templates: operating/config-files.md
  - Reference:
      - Server flags: reference/flags.md
      - Commands: reference/commands.md
      - Guarantees: reference/guarantees.md
      - Compatibility: reference/compatibility.md
      - Differences from etcd: reference/differences.md
      - v2 API: reference/v2.md
      - Rollouts: reference/rollouts.md
      - Data directory: reference/data-directory.md
      - Performance: reference/performance.md
