/** Rules about who imports whom: the table, the engine's one importer, and files that nobody reaches. */
import { dirname } from "node:path";
import type { Row } from "./import-table.js";
import type { SourceFile } from "./source.js";

function covers(pattern: string, target: string): boolean {
  if (pattern.endsWith("/") || pattern === "node:" || pattern === "npm:") return target.startsWith(pattern);
  const [wanted, given] = [pattern.split("/"), target.split("/")];
  return wanted.length === given.length && wanted.every((part, at) => part === "*" || part === given[at]);
}

function rowOf(path: string, table: readonly Row[]): Row | undefined {
  const rows = table.filter(({ files }) => covers(files, path));
  return rows.sort((a, b) => b.files.length - a.files.length)[0];
}

/** Imports that the table does not allow, and files that it does not know. */
export function forbiddenImports(files: readonly SourceFile[], table: readonly Row[]): string[] {
  return files.flatMap(({ path, imports }) => {
    const row = rowOf(path, table);
    if (row === undefined) return [`${path}: is in no row of the import table`];
    const allowed = row.files.endsWith("/") ? [row.files, ...row.may] : row.may;
    return imports
      .filter(({ target }) => !allowed.some((pattern) => covers(pattern, target)))
      .map(({ target, line }) => `${path}:${line}: ${row.files} may not import ${target}`);
  });
}

/** Files that import a package. */
export function importersOf(files: readonly SourceFile[], packageName: string): string[] {
  return files
    .filter(({ imports }) => imports.some(({ target }) => target === `npm:${packageName}`))
    .map(({ path }) => path);
}

/** The roots and everything that `next` leads to from them. */
function reachable(roots: readonly string[], next: (at: string) => Iterable<string>): Set<string> {
  const reached = new Set(roots);
  for (const at of reached) for (const target of next(at)) reached.add(target);
  return reached;
}

/** Those of `judged` that no root reaches. */
export function deadFiles(
  files: readonly SourceFile[],
  roots: readonly string[],
  judged: readonly string[],
): string[] {
  const targets = new Map(files.map(({ path, imports }) => [path, imports.map(({ target }) => target)]));
  const reached = reachable(roots, (path) => targets.get(path) ?? []);
  return judged.filter((path) => !reached.has(path));
}

/** Imports of files that are not there: a scanner that resolves wrongly would judge nothing. */
export function danglingImports(files: readonly SourceFile[]): string[] {
  const paths = new Set(files.map(({ path }) => path));
  return files.flatMap(({ path, imports }) =>
    imports
      .filter(({ target }) => !/^(node|npm):/.test(target) && !paths.has(target))
      .map(({ target, line }) => `${path}:${line}: there is no ${target}`),
  );
}

/** The files directly in these folders are wiring and leaves, and count one by one. */
const AREAS = ["src", "src/cli", "src/protocols/http", "src/state-machine", "src/store"];

/** Imports between folders that lie on a circle of any length, types included. A subfolder is a folder of its own. */
export function folderCircles(files: readonly SourceFile[]): string[] {
  return circles(files, (path) => {
    const folder = dirname(path);
    return AREAS.includes(folder) ? path : folder;
  });
}

/** Imports between files that lie on a circle of any length, types included. */
export function fileCircles(files: readonly SourceFile[]): string[] {
  return circles(files, (path) => path);
}

function circles(files: readonly SourceFile[], groupOf: (path: string) => string): string[] {
  const imported = new Map<string, Set<string>>();
  for (const { path, imports } of files) {
    const from = groupOf(path);
    const others = imports.map(({ target }) => groupOf(target)).filter((to) => to !== from);
    imported.set(from, new Set([...(imported.get(from) ?? []), ...others]));
  }
  const leadsTo = (start: string, end: string) => reachable([start], (at) => imported.get(at) ?? []).has(end);
  return [...imported].flatMap(([from, all]) =>
    [...all].filter((to) => leadsTo(to, from)).map((to) => `${from} -> ${to}`),
  );
}
