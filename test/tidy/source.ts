/** Loads source files for the tidy checks: path, text, syntax tree and imports. It uses the parser that comes with vitest. */
import { readdirSync, readFileSync } from "node:fs";
import { builtinModules } from "node:module";
import { dirname, join, normalize } from "node:path/posix";
import { fileURLToPath } from "node:url";
import { parseAst } from "vitest/node";

/** A node of the syntax tree (ESTree with TypeScript's additions). */
export interface SyntaxNode {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly [field: string]: unknown;
}

/** A module that a file imports. */
export interface Import {
  /** A path from the repository's root (`src/base/errors.ts`), `node:fs`, or `npm:pkg`. */
  readonly target: string;
  readonly line: number;
}

export interface SourceFile {
  /** The path from the repository's root. */
  readonly path: string;
  readonly text: string;
  readonly tree: SyntaxNode;
  readonly imports: readonly Import[];
}

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

export function isNode(value: unknown): value is SyntaxNode {
  return typeof value === "object" && value !== null && "type" in value && "start" in value;
}

/** Calls `visit` for a node and all its descendants. */
export function walk(node: SyntaxNode, visit: (node: SyntaxNode, parent: SyntaxNode | null) => void): void {
  const step = (at: unknown, parent: SyntaxNode | null): void => {
    if (Array.isArray(at)) for (const item of at) step(item, parent);
    else if (isNode(at)) {
      visit(at, parent);
      for (const key in at) if (typeof at[key] === "object") step(at[key], at);
    }
  };
  step(node, null);
}

/** The name of an identifier, or `undefined` for any other node. */
export function nameOf(node: unknown): string | undefined {
  return isNode(node) && node.type === "Identifier" ? String(node["name"]) : undefined;
}

/** The value of a string literal, or `undefined` for any other node. */
export function stringOf(node: unknown): string | undefined {
  return isNode(node) && node.type === "Literal" && typeof node["value"] === "string"
    ? node["value"]
    : undefined;
}

/** Returns the line number of a text offset, counted from 1. */
function lineOf(text: string, offset: number): number {
  let line = 1;
  for (let at = text.indexOf("\n"); at !== -1 && at < offset; at = text.indexOf("\n", at + 1)) line += 1;
  return line;
}

/** The specifier of any kind of import, or of `new URL("./x.ts", import.meta.url)`, which is used to start workers. */
function specifierOf(node: SyntaxNode): string | undefined {
  switch (node.type) {
    case "ImportDeclaration":
    case "ExportNamedDeclaration":
    case "ExportAllDeclaration":
    case "ImportExpression":
    case "TSImportType":
      return stringOf(node["source"]);
    case "NewExpression": {
      const [first, second] = Array.isArray(node["arguments"]) ? node["arguments"] : [];
      const isOurs = nameOf(node["callee"]) === "URL" && isNode(second) && second.type === "MemberExpression";
      const path = stringOf(first);
      return isOurs && path !== undefined && /^\.\.?\/.*\.ts$/.test(path) ? path : undefined;
    }
    default:
      return undefined;
  }
}

function targetOf(path: string, specifier: string): string {
  if (specifier.startsWith(".")) return normalize(join(dirname(path), specifier));
  if (specifier.startsWith("node:")) return specifier;
  if (builtinModules.includes(specifier)) return `node:${specifier}`;
  const [scope = "", name] = specifier.split("/");
  return `npm:${scope.startsWith("@") ? `${scope}/${name}` : scope}`;
}

function treeOf(path: string, text: string): unknown {
  try {
    return parseAst(text, { lang: "ts" }, path);
  } catch (cause) {
    throw new Error(`${path} is not TypeScript: ${String(cause)}`, { cause });
  }
}

/** Parses one file. Throws when it is not TypeScript. */
export function parseSource(path: string, text: string): SourceFile {
  const tree = treeOf(path, text);
  if (!isNode(tree)) throw new Error(`the parser gave no tree for ${path}`);
  const imports: Import[] = [];
  walk(tree, (node) => {
    const specifier = specifierOf(node);
    if (specifier === undefined) return;
    imports.push({ target: targetOf(path, specifier), line: lineOf(text, node.start) });
  });
  return { path, text, tree, imports };
}

/** Parses every TypeScript file under these directories of the repository. A missing directory is treated as empty. */
export function readSources(...directories: readonly string[]): SourceFile[] {
  return directories.flatMap((directory) =>
    entriesOf(join(ROOT, directory))
      .filter((entry) => entry.endsWith(".ts") && !entry.endsWith(".d.ts"))
      .map((entry) =>
        parseSource(join(directory, entry), readFileSync(join(ROOT, directory, entry), "utf8")),
      ),
  );
}

function entriesOf(directory: string): string[] {
  try {
    return readdirSync(directory, { recursive: true, encoding: "utf8" }).sort();
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return [];
    throw error;
  }
}

/** The text of a file of the repository. */
export function readText(path: string): string {
  return readFileSync(join(ROOT, path), "utf8");
}

/** Formats a violation as `src/a.ts:3: why`. */
export function at(file: SourceFile, node: SyntaxNode, why: string): string {
  return `${file.path}:${lineOf(file.text, node.start)}: ${why}`;
}
