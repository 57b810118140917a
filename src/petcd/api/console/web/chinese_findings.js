// The Chinese translation of the texts of `petcd doctor`, keyed by their codes. The server sends the
// English texts, which are in the module petcd.doctor.texts.

export const FINDINGS = {
  cluster_unreachable: ["没有任何端点响应({reason})。", "请确认成员正在运行,并检查 --endpoints 和 TLS 参数。"],
  no_quorum: ["集群未达到法定人数:{voters} 个投票成员中有 {responding} 个响应,需要 {needed} 个。写入和线性一致性读取会失败。", "请启动或重新连接无法访问的成员。如果它们已永久丢失,请在幸存的成员上运行 `petcd recover`。"],
  no_leader: ["集群没有可用的领导者。写入、登录和线性一致性读取会失败。", "选举需要几秒钟。如果问题持续存在,请确认多数成员正在运行,且能访问彼此的成员间地址。"],
  no_failure_tolerance: ["集群无法容忍任何成员故障(健康的投票成员:{healthy} / {voters})。", "请先修复不健康的成员。如果投票成员少于三个,请添加成员。"],
  member_unreachable: ["成员 {member} 没有响应({reason})。", "请检查该成员的进程、日志和网络。如果该成员已永久丢失,请替换它。"],
  member_not_started: ["成员 {member} 已加入集群,但从未启动。", "请启动该成员,或使用 `etcdctl member remove {member}` 将其移除。"],
  member_without_leader: ["成员 {member} 未连接到领导者,只能提供过时的数据。", "请检查该成员与其他成员间地址之间的网络和 TLS 设置。"],
  member_lagging: ["成员 {member} 落后集群 {entries} 条日志。", "刚启动的成员会自行追上。否则,请检查该成员的 CPU、磁盘和网络。"],
  slow_disk: ["成员 {member} 的 WAL 同步耗时 {latency},超过了心跳间隔 {heartbeat}(选举超时:{election})。", "请将数据目录移到更快或专用的磁盘,或在所有成员上调大 --heartbeat-interval 和 --election-timeout。"],
  slow_network: ["成员 {member} 到 {peer} 的往返耗时 {latency},超过了选举超时 {election} 的十分之一(心跳间隔:{heartbeat})。", "请检查网络和这两个成员的 CPU 负载。如果该延迟属于正常情况,请在所有成员上将 --heartbeat-interval 设为往返时间,并将 --election-timeout 设为其十倍以上。"],
  quota_nearly_full: ["成员 {member} 的数据库已占配额的 {percent}%({size} / {quota},实际使用 {in_use})。达到配额后,集群会拒绝写入。", "请使用 `petcd usage` 找出最大的前缀。删除键、压缩历史并整理碎片,或调大 --quota-backend-bytes。"],
  alarm_nospace: ["成员 {member} 触发了 NOSPACE 告警,集群会拒绝增加数据的写入。", "请删除键、压缩历史并整理碎片,或调大 --quota-backend-bytes,然后运行 `etcdctl alarm disarm`。"],
  alarm_corrupt: ["成员 {member} 有 CORRUPT 告警,集群会拒绝写入。", "请替换该成员,使其获得其他成员的数据,然后运行 `etcdctl alarm disarm`。"],
  hash_mismatch: ["各成员在修订版本 {revision} 的数据不一致。以下成员的哈希与多数成员不同:{members}。", "请停止列出的每个成员,保留其数据目录的副本,然后替换该成员。如果列出了所有成员,请从备份或您信任的成员恢复集群。"],
  certificate_expiring: ["成员 {member} 的 {use} 证书将于 {date} 过期。", "请在该日期之前续期证书,并替换该成员上的文件。"],
  certificate_expired: ["成员 {member} 的 {use} 证书已于 {date} 过期,新连接会失败。", "请立即续期证书,并替换该成员上的文件。"],
  auth_disabled: ["身份认证已禁用,任何能连接的客户端都可以读写所有键。", "请使用 `etcdctl user add root` 创建 root 用户,为应用创建用户和角色,然后运行 `etcdctl auth enable`。"],
  client_tls_disabled: ["客户端连接以下成员时未使用 TLS:{members}。键和密码以明文传输。", "请设置 --cert-file 和 --key-file,并使用 https:// 客户端地址。`petcd init` 可以生成证书。"],
  peer_tls_disabled: ["其他成员连接以下成员时未使用 TLS:{members}。任何能访问成员间端口的人都可以读取和修改数据。", "请设置 --peer-cert-file、--peer-key-file 和 --peer-trusted-ca-file,并使用 https:// 成员间地址。`petcd init` 可以生成证书。"],
  version_skew: ["各成员运行的版本不同:{versions}。", "请逐个成员完成升级或迁移。"],
  backup_missing: ["没有成员进行持续备份。", "请至少在两个成员上设置 --backup-dir。如果您使用其他方式备份,请在运行 `petcd doctor` 时加上 --skip backups。"],
  scrub_overdue: ["成员 {member} 已有 {age} 没有完整校验数据库。", "请确认 --scrub-interval 不为 0，并在该成员的日志中查找校验失败的记录。"],
  backup_stale: ["成员 {member} 的备份已有 {age} 没有更新。", "请确认该成员的备份目录已挂载、可写且未满。该成员的日志会指出原因。"],
  backup_verification_failed: ["成员 {member} 的备份未通过最近一次校验,可能无法恢复。", "请立即使用 `etcdctl snapshot save` 保存快照,然后对备份目录运行 `petcd backup verify` 以找出损坏的文件。"],
};

export const REASONS = {
  unreachable: "该成员没有响应",
  not_reported: "该成员不报告此信息",
  not_measured: "该成员尚无测量值,或不报告测量值",
  hidden_certificates: "该成员不报告其成员间证书和 CA 证书",
  not_requested: "此检查仅在请求时运行",
  skipped: "已通过 --skip 跳过",
  needs_root: "此检查需要 root 角色",
  no_leader: "集群没有领导者",
  no_member_list: "无法获取成员列表",
  no_common_revision: "各成员的修订版本或压缩位置不同",
  failed: "请求失败或超时",
};
