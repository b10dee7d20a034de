/**
 * Finds folders that import each other. dependency-cruiser counts a subfolder as part of its parent, so it would miss a circle between
 * the two, and take the two layers of the replicated features for one.
 */
import { dirname } from "node:path";
import type { SourceFile } from "./source.js";

/** The files directly in these folders are wiring and leaves, and count one by one. */
const AREAS = /^src\/(base|cli|protocols\/http|services|state-machine|store)$/;

const groupOf = (path: string): string => (AREAS.test(dirname(path)) ? path : dirname(path));

/** Imports between folders that lie on a circle of any length, types included. */
export function folderCircles(files: readonly SourceFile[]): string[] {
  const imported = new Map<string, Set<string>>();
  for (const { path, imports } of files) {
    const from = groupOf(path);
    const others = imports.map(({ target }) => groupOf(target)).filter((to) => to !== from);
    imported.set(from, new Set([...(imported.get(from) ?? []), ...others]));
  }
  const leadsTo = (start: string, end: string): boolean => {
    const reached = new Set([start]);
    for (const at of reached) for (const target of imported.get(at) ?? []) reached.add(target);
    return reached.has(end);
  };
  return [...imported].flatMap(([from, all]) =>
    [...all].filter((to) => leadsTo(to, from)).map((to) => `${from} -> ${to}`),
  );
}
