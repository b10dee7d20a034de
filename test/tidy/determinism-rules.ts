/**
 * Deterministic code must not use clocks, randomness, timers or files directly. These are injected as ports, so that one seed
 * determines a whole simulation.
 */
import { at, nameOf, type SourceFile, type SyntaxNode, walk } from "./source.ts";

/** The paths to which this rule applies. */
export const DETERMINISTIC = [
  "cluster/",
  "common/",
  "src/state-machine/",
  "src/commands/",
  "src/services/consumers/",
  "src/services/presences.ts",
  "src/services/requests/",
  "src/base/topic-names/",
  "src/topics/",
  "src/replica/",
  "src/services/retention/",
  "src/base/codec/",
  "src/base/readings/",
  "src/base/texts/",
  "src/node/core.ts",
  "src/node/edge-core.ts",
  "src/node/empty-node.ts",
  "src/node/feeding.ts",
  "src/node/member.ts",
  "src/node/serving.ts",
  "src/node/maintenance.ts",
];

/** A path that is exempt from the rule. Only the real disk and network implementations of the ports qualify. */
export interface Exemption {
  readonly path: string;
  readonly reason: string;
}

/** Globals that must not be used at all. */
const FORBIDDEN_NAMES: ReadonlySet<string> = new Set([
  "setTimeout",
  "setInterval",
  "setImmediate",
  "clearTimeout",
  "clearInterval",
  "clearImmediate",
  "Date",
  "performance",
  "crypto",
  "fetch",
]);

/** Forbidden members of globals that are otherwise allowed. */
const FORBIDDEN_MEMBERS: ReadonlySet<string> = new Set([
  "Math.random",
  "process.hrtime",
  "process.nextTick",
  "process.uptime",
  "process.env",
  "process.pid",
]);

const FORBIDDEN_MODULES: ReadonlySet<string> = new Set([
  "node:fs",
  "node:fs/promises",
  "node:net",
  "node:tls",
  "node:http",
  "node:http2",
  "node:https",
  "node:dgram",
  "node:dns",
  "node:crypto",
  "node:timers",
  "node:timers/promises",
  "node:perf_hooks",
  "node:worker_threads",
  "node:child_process",
  "node:os",
]);

/** Whether a name refers to the global. A key or a member (`x.Date`, `{ Date: 1 }`) does not. */
function isReference(node: SyntaxNode, parent: SyntaxNode | null): boolean {
  if (parent === null) return true;
  const isMember = parent.type === "MemberExpression" && parent["property"] === node;
  const keyed = [
    "Property",
    "PropertyDefinition",
    "MethodDefinition",
    "TSPropertySignature",
    "TSMethodSignature",
  ];
  const isKey = keyed.includes(parent.type) && parent["key"] === node && parent["shorthand"] !== true;
  return (!isMember && !isKey) || parent["computed"] === true;
}

/** Lists a file's direct uses of clocks, randomness, timers and I/O. */
export function outsideWorld(file: SourceFile): string[] {
  const found = file.imports
    .filter(({ target }) => FORBIDDEN_MODULES.has(target))
    .map(({ target, line }) => `${file.path}:${line}: imports ${target}`);
  walk(file.tree, (node, parent) => {
    const name = nameOf(node);
    if (name !== undefined && FORBIDDEN_NAMES.has(name) && isReference(node, parent)) {
      found.push(at(file, node, `uses ${name}`));
    }
    if (node.type !== "MemberExpression") return;
    const member = `${nameOf(node["object"])}.${nameOf(node["property"])}`;
    if (FORBIDDEN_MEMBERS.has(member)) found.push(at(file, node, `uses ${member}`));
    const isGlobal = nameOf(node["object"]) === "globalThis";
    if (isGlobal) found.push(at(file, node, `uses ${member}`));
  });
  return found;
}
