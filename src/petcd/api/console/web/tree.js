// The expanded part of the key tree as a flat list of rows, kept current by watch events.
//
// A node is {key, start, end, depth, isBranch, count, open, children, next, parent}. `children` is
// null until loaded, and `next` is the first key of the next page of children. A row is a node, {more: node}
// for a page that is not loaded yet, or {earlier: node} if the children are listed only from the key `from`.
//
// A page reflects the store at its revision or slightly later. A node's `pages` lists {from, revision}
// for each loaded page; a page already includes the events up to its revision. `missed` buffers the
// events that arrive while a page is loading.

import { children } from "./api.js";
import { endOf } from "./bytes.js";

export class Tree {
  root = { key: "", depth: -1, isBranch: true, open: true, children: [], next: null };
  onchange = () => {};
  #outdated = null; // the root whose rows are shown until `begin` has loaded the new root

  /** Initialize the tree from the user's readable ranges. Unless the user can read all keys, each
   * range becomes a child of the root, even if it is empty. Open folders stay open. */
  async begin(ranges) {
    const isAll = ranges.length === 1 && ranges[0].start === "\0";
    const root = { ...ranges[0], key: "", depth: -1, isBranch: true, open: true, children: null, next: null };
    const before = (this.#outdated ??= this.root);
    this.root = root;
    this.revision = 0n;
    if (isAll) {
      await this.load(root);
    } else {
      root.isOfRanges = true;
      root.children = ranges.map((range) => ({
        ...range,
        range,
        parent: null,
        key: range.isSingle ? range.start : range.key,
        depth: 0,
        isBranch: !range.isSingle,
        open: false,
        children: null,
        next: null,
      }));
    }
    const [first, ...others] = root.children;
    if (before.children?.length) await this.#reopen(root, before);
    else if (first?.isBranch && !others.length) await this.open(first);
    if (this.root === root) this.#outdated = null;
    this.onchange();
    return { revision: this.revision }; // of the first page; later pages record their own revision
  }

  /** Load and expand as much of `node` as was visible of its predecessor. */
  async #reopen(node, before) {
    node.open = true;
    if (before.from > node.start) await this.listFrom(node, before.from);
    while (!node.children || (node.next && node.children.length < before.children?.length)) await this.load(node);
    for (const old of (before.children ?? []).filter(({ open }) => open)) {
      const child = node.children.find(({ isBranch, start, end }) => isBranch && start === old.start && end === old.end);
      if (child) await this.#reopen(child, old);
    }
  }

  /** The number of keys, as far as it is known. */
  get total() {
    const root = this.#outdated ?? this.root;
    return (root.total ?? 0) || (root.children ?? []).reduce((sum, child) => sum + (child.count ?? child.total ?? 0), 0);
  }

  /** Load the next page of a node's children. */
  load(node) {
    return (node.loading ??= this.#load(node).finally(() => (node.loading = null)));
  }

  async #load(node) {
    const missed = (node.missed = []);
    let page;
    try {
      page = await children(node);
    } finally {
      node.missed = null;
    }
    node.pages = [...(node.pages ?? []), { from: node.next ?? node.start, revision: page.revision }];
    node.children = [...(node.children ?? []), ...page.children.map((child) => this.#node(child, node))];
    node.next = page.next;
    this.revision ||= page.revision;
    if (!node.total) Object.assign(node, { total: page.total, totalRevision: page.revision });
    missed.forEach((change) => this.take(change, node));
    this.onchange();
  }

  #node(child, parent) {
    const { key } = child;
    return { ...child, parent, start: key, end: endOf(key), depth: parent.depth + 1, open: false, children: null, next: null };
  }

  async open(node) {
    node.open = true;
    this.onchange();
    if (!node.children) await this.load(node);
    const [only, ...others] = node.children ?? [];
    if (only?.isBranch && !others.length && !node.next) await this.open(only);
  }

  close(node) {
    node.open = false;
    this.onchange();
  }

  rows(node = this.#outdated ?? this.root, rows = []) {
    if (node.from > node.start) rows.push({ earlier: node, depth: node.depth + 1 });
    for (const child of node.children ?? []) {
      rows.push(child);
      if (child.open) this.rows(child, rows);
    }
    if (node.next || (node.open && !node.children)) rows.push({ more: node, depth: node.depth + 1 });
    return rows;
  }

  /** List a node's children from this key on. Loading all earlier pages could take thousands of requests. */
  async listFrom(node, key) {
    while (node.loading) await node.loading;
    const from = key > node.start ? key : node.start;
    await this.load(Object.assign(node, { from, next: from, children: null, pages: null }));
  }

  /** Load and expand all ancestors of a key. */
  async reveal(key) {
    let node = this.root;
    for (;;) {
      await node.loading;
      if (key < node.from || (node.next && key >= node.next)) await this.listFrom(node, childName(node, key));
      const child = (node.children ?? []).find(({ isBranch, start, end }) => isBranch && start <= key && (end === "\0" || key < end));
      if (!child) return;
      if (!child.open) await this.open(child);
      node = child;
    }
  }

  /** Apply a watch event. Returns the affected node, or null if it has no row. */
  take(change, node = this.root) {
    const { kind, kv, isNew } = change;
    const difference = kind === "DELETE" ? -1 : isNew ? 1 : 0;
    if (node.isOfRanges) {
      node = node.children.find((each) => each.range === change.range);
      if (!node?.isBranch) return node ?? null;
    }
    for (;;) {
      if (node.missed && (!node.children || kv.key >= node.next)) {
        node.missed.push(change);
        return null;
      }
      if (!node.children) return null;
      if (node.total && kv.revision > node.totalRevision) node.total += difference;
      if (kv.key < node.from || kv.revision <= revisionAt(node, kv.key)) return null;
      const child = this.#childFor(node, kv.key);
      if (!child) return difference > 0 ? this.#insert(node, kv.key) : null;
      if (child.isBranch && child.count !== undefined) child.count += difference;
      if (child.isBranch ? child.count <= 0 : kind === "DELETE") {
        node.children.splice(node.children.indexOf(child), 1);
        return null;
      }
      if (!child.isBranch) return child;
      node = child;
    }
  }

  #childFor(node, key) {
    const name = childName(node, key);
    const child = node.children[indexIn(node.children, name)];
    return child?.key === name ? child : null;
  }

  #insert(parent, key) {
    if (parent.next && key >= parent.next) return null;
    const name = childName(parent, key);
    const node = this.#node({ key: name, count: 1, isBranch: name.endsWith("/") && name !== parent.key }, parent);
    parent.children.splice(indexIn(parent.children, node.key), 0, node);
    return node;
  }
}

/** Return the name of the child of `node` that contains a key. */
function childName(node, key) {
  const cut = key.indexOf("/", node.key.length);
  return cut < 0 ? key : key.slice(0, cut + 1);
}

/** Return the revision of the page of `node` that covers a key. */
function revisionAt(node, key) {
  return node.pages?.findLast(({ from }) => from <= key)?.revision ?? 0n;
}

/** Return the index of a key in a sorted list of nodes, or its insertion point. */
function indexIn(nodes, key) {
  let [low, high] = [0, nodes.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (nodes[middle].key < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
