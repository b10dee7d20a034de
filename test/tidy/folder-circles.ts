/**
 * Finds import cycles between folders, treating each subfolder as separate from its parent. dependency-cruiser merges
 * the two, so it would miss a cycle between a feature's folder and its `rules/` subfolder, for example.
 */
import { dirname } from "node:path";
import type { SourceFile } from "./source.ts";

/** Files directly in these folders are checked one by one, because some import the subfolders and others are imported by them. */
const AREAS = /^(clients\/js\/src|src\/(base|cli|protocols\/http|replica|services|state-machine|store))$/;

const groupOf = (path: string): string => (AREAS.test(dirname(path)) ? path : dirname(path));

/** Lists the imports between folders that are part of a cycle of any length, including type imports. */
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
