/**
 * Finds regular expressions that `toMatchObject` would ignore. It compares the properties of objects, and a
 * regular expression has none that are enumerable, so `{ message: /text/ }` matches any message.
 */
import { at, isNode, nameOf, type SourceFile, type SyntaxNode, walk } from "./source.ts";

/** For each kind of expression, the fields whose values become part of its result unchanged. */
const PARTS: Readonly<Record<string, readonly string[]>> = {
  ObjectExpression: ["properties"],
  Property: ["value"],
  ArrayExpression: ["elements"],
  SpreadElement: ["argument"],
  ConditionalExpression: ["consequent", "alternate"],
  LogicalExpression: ["left", "right"],
  ParenthesizedExpression: ["expression"],
  TSAsExpression: ["expression"],
  TSSatisfiesExpression: ["expression"],
};

function isPattern(node: SyntaxNode): boolean {
  return node["regex"] !== undefined || nameOf(node["callee"]) === "RegExp";
}

/** Lists the regular expressions in the expected value of a `toMatchObject`, written there or in a variable. */
export function barePatterns(file: SourceFile): string[] {
  if (!file.text.includes("toMatchObject")) return [];
  const values = new Set<unknown>();
  const variables: SyntaxNode[] = [];
  walk(file.tree, (node) => {
    const callee = node["callee"];
    if (node.type === "VariableDeclarator") variables.push(node);
    if (isNode(callee) && nameOf(callee["property"]) === "toMatchObject")
      values.add([node["arguments"]].flat()[0]);
  });
  const found: string[] = [];
  // The loop also visits the values that it adds to the set.
  for (const value of values) {
    if (!isNode(value)) continue;
    if (isPattern(value)) found.push(at(file, value, "wrap the regular expression in expect.stringMatching"));
    for (const part of (PARTS[value.type] ?? []).flatMap((field) => value[field])) values.add(part);
    if (value.type !== "Identifier") continue;
    // Scopes are not resolved: a name stands for its last declaration above it.
    const declaration = variables.findLast(
      ({ id, end }) => nameOf(id) === nameOf(value) && end <= value.start,
    );
    values.add(declaration?.["init"]);
  }
  return found;
}
