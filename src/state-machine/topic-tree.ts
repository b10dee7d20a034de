/**
 * Topics by the levels of their names, so that a filter visits only its matches. Otherwise each subscription to one device would
 * scan all retained messages.
 */

interface Branch {
  /** `null` where no topic ends. */
  topicId: number | null;
  /** By level; `null` for none. */
  children: Map<string, Branch> | null;
}

export class TopicTree {
  readonly #root: Branch = { topicId: null, children: null };

  add(name: string, topicId: number): void {
    let branch = this.#root;
    for (const level of name.split("/")) {
      branch.children ??= new Map();
      let child = branch.children.get(level);
      if (child === undefined) {
        child = { topicId: null, children: null };
        branch.children.set(level, child);
      }
      branch = child;
    }
    branch.topicId = topicId;
  }

  remove(name: string): void {
    const path: (readonly [parent: Branch, level: string])[] = [];
    let branch = this.#root;
    for (const level of name.split("/")) {
      const child = branch.children?.get(level);
      if (child === undefined) return;
      path.push([branch, level]);
      branch = child;
    }
    branch.topicId = null;
    for (const [parent, level] of path.reverse()) {
      const child = parent.children?.get(level);
      if (child === undefined || child.topicId !== null || child.children !== null) return;
      parent.children?.delete(level);
      if (parent.children?.size === 0) parent.children = null;
    }
  }

  /** Puts the ids of topics that a valid filter matches (MQTT 3.1.1, 4.7) into `found`. */
  find(filter: string, found: Set<number>): void {
    collect(this.#root, filter.split("/"), 0, found);
  }
}

function collect(branch: Branch, levels: readonly string[], at: number, found: Set<number>): void {
  const level = levels[at];
  // "sport/#" matches "sport" too (4.7.1.2).
  if ((level === undefined || level === "#") && branch.topicId !== null) found.add(branch.topicId);
  if (level === undefined || branch.children === null) return;
  if (level !== "#" && level !== "+") {
    const child = branch.children.get(level);
    if (child !== undefined) collect(child, levels, at + 1, found);
    return;
  }
  for (const [name, child] of branch.children) {
    // MQTT-4.7.2-1.
    if (at === 0 && name.startsWith("$")) continue;
    if (level === "#") collectAll(child, found);
    else collect(child, levels, at + 1, found);
  }
}

function collectAll({ topicId, children }: Branch, found: Set<number>): void {
  if (topicId !== null) found.add(topicId);
  if (children !== null) for (const child of children.values()) collectAll(child, found);
}
