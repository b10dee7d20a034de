/** Generates the reference for the package's exports and the types that they use, from the build's declaration files. */
import { dirname, join } from "node:path/posix";
import {
  isNode,
  nameOf,
  parseSource,
  readText,
  type SourceFile,
  type SyntaxNode,
  stringOf,
  walk,
} from "../tidy/source.ts";
import { blocks, code, fenced, joined, list, prose } from "./markdown.ts";

interface Declared {
  readonly name: string;
  readonly file: SourceFile;
  readonly statement: SyntaxNode;
  readonly node: SyntaxNode;
}

const ENTRIES = new Map(
  Object.entries<{ types?: string }>(JSON.parse(readText("package.json")).exports).flatMap(
    ([path, { types }]) => (types ? [[join("jangada", path), join(types)] as const] : []),
  ),
);
const SIGNATURE_WIDTH = 70;

const under = (node: SyntaxNode | undefined, ...fields: string[]): SyntaxNode[] =>
  fields.flatMap((field) => node?.[field]).filter(isNode);

type Scope = Map<string, { readonly isExported: boolean; find(): Declared | undefined }>;
const scopes = new Map<string, Scope>();

/** Returns the names that a file declares, imports or re-exports. */
function scopeOf(path: string): Scope {
  if (scopes.has(path)) return scopes.get(path)!;
  const scope: Scope = new Map();
  const file = parseSource(path, readText(path));
  for (const statement of under(file.tree, "body")) {
    const isExported = statement.type === "ExportNamedDeclaration";
    const [node = statement] = under(statement, "declaration");
    const name = nameOf((under(node, "declarations")[0] ?? node)["id"]);
    const declared = name === undefined ? undefined : { name, file, statement, node };
    if (name) scope.set(name, { isExported, find: () => declared });
    const from = stringOf(statement["source"]) ?? "";
    const source = from.startsWith(".")
      ? join(dirname(path), from.replace(/ts$/, "d.ts"))
      : ENTRIES.get(from);
    if (source === undefined) continue;
    for (const { imported, local, exported } of under(statement, "specifiers"))
      scope.set(nameOf(exported ?? local)!, {
        isExported,
        find: () =>
          scopeOf(source)
            .get(nameOf(imported ?? local)!)
            ?.find(),
      });
  }
  scopes.set(path, scope);
  return scope;
}

const isValue = ({ node }: Declared): boolean => /Function|Variable/.test(node.type);
const exportsOf = (path: string): Declared[] =>
  [...scopeOf(path).values()].flatMap(({ isExported, find }) => (isExported ? find()! : []));
const EXPORTS = [...ENTRIES.values()].flatMap(exportsOf);
/** The exports, and every type that the page has linked to so far. */
const titled = new Set(EXPORTS);

/** Returns a heading with a unique anchor, also for `topic` and `Topic`, and for two types with the same name. */
function titleOf(it: Declared): string {
  const nth = [...titled.add(it)].filter(({ name }) => name === it.name).indexOf(it);
  return joined(" ", isValue(it) && "function", it.name, nth > 0 && `${nth + 1}`);
}

const linkTo = (it: Declared): string => `[${it.name}](#${titleOf(it).toLowerCase().replace(" ", "-")})`;

function commentOf({ text }: SourceFile, { start }: SyntaxNode): string {
  const before = text.slice(0, start).trimEnd();
  return before.endsWith("*/")
    ? prose(before.slice(before.lastIndexOf("/**") + 3, -2).replace(/^ *\* /gm, ""))
    : "";
}

const textOf = ({ text }: SourceFile, { start, end }: Pick<SyntaxNode, "start" | "end">): string =>
  text.slice(start, end).replace(/^declare |\breadonly (?=\w+\??:)|;$| +(?=\n)/g, "");
const oneLine = (text: string): string => text.replace(/\s+/g, " ").trim();

/** Formats a signature, with one line for each parameter if it is long. */
function signatureOf(file: SourceFile, node: SyntaxNode): string {
  const part = (start: number, end: number): string => oneLine(textOf(file, { start, end }));
  const parameters = under(under(node, "value")[0] ?? node, "params");
  if (parameters.length === 0 || node.end - node.start <= SIGNATURE_WIDTH) return part(node.start, node.end);
  const lines = parameters.map(({ start, end }) => `  ${part(start, end)},`);
  return [part(node.start, parameters[0]!.start), ...lines, part(parameters.at(-1)!.end, node.end)].join(
    "\n",
  );
}

/** Returns links to the types that the given syntax nodes refer to. */
function linksOf(owner: Declared, nodes: readonly SyntaxNode[]): string | false {
  const links = new Set<string>();
  const visit = (node: SyntaxNode, parent: SyntaxNode | null): void => {
    const schema = /^Wire\.(\w+)$/.exec(owner.file.text.slice(node.start, node.end))?.[1];
    if (schema) links.add(`[Wire.${schema}](routes.md#${schema.toLowerCase()})`);
    if (parent !== null && !under(parent, "typeName", "expression").includes(node)) return;
    const found = scopeOf(owner.file.path)
      .get(nameOf(node) ?? "")
      ?.find();
    if (found === undefined || found === owner) return;
    links.add(linkTo(found));
  };
  for (const node of nodes) walk(node, visit);
  return links.size > 0 && `See ${[...links].join(", ")}.`;
}

const keyOf = (file: SourceFile, member: SyntaxNode): string =>
  textOf(file, under(member, "key")[0] ?? member);
const isMethod = ({ type }: SyntaxNode): boolean => type.includes("Method");

function membersOf({ name, file, node }: Declared): SyntaxNode[] {
  // Hide the constructors of all classes but `Jangada`, because only the package calls them.
  const hidden = name === "Jangada" ? ["#private"] : ["#private", "constructor"];
  return under(under(node, "body")[0], "body").filter((it) => !hidden.includes(keyOf(file, it)));
}

/** Lists a type's fields, including those inherited from unexported types, so that a call's options appear together. */
function fieldsOf(declared: Declared): string[] {
  const { file } = declared;
  const own = membersOf(declared)
    .filter((it) => !isMethod(it))
    .map((it) => {
      const text = oneLine(textOf(file, it));
      const about = joined(" ", commentOf(file, it), linksOf(declared, [it]));
      return joined(": ", code(it["optional"] ? text.replace(/ \| undefined$/, "") : text), about);
    });
  return [...own, ...hiddenBasesOf(declared).flatMap(fieldsOf)];
}

/** Returns the types that a type extends and that are not exported. Their members are listed as its own. */
function hiddenBasesOf({ file, node }: Declared): Declared[] {
  return under(node, "extends", "superClass")
    .flatMap((it) => scopeOf(file.path).get(textOf(file, it))?.find() ?? [])
    .filter((it) => !EXPORTS.includes(it));
}

/** Describes a type's methods under the name `owner`, including those inherited from unexported classes. */
function methodsOf(declared: Declared, owner: string): (string | false)[] {
  const { file, node } = declared;
  const methods = membersOf(declared).filter(isMethod);
  const own = [...new Set(methods.map((it) => keyOf(file, it)))].flatMap((key) => {
    // Reverse the overloads, because the simplest one is declared last.
    const overloads = methods.filter((it) => keyOf(file, it) === key).reverse();
    const forms = overloads.flatMap((it) => [commentOf(file, it), fenced("ts", signatureOf(file, it))]);
    return [`#### ${owner}.${key}`, ...forms, linksOf(declared, overloads)];
  });
  const bases = node.type === "ClassDeclaration" ? hiddenBasesOf(declared) : [];
  return [...own, ...bases.flatMap((it) => methodsOf(it, owner))];
}

function sectionOf(declared: Declared): string {
  const { name, file, statement, node } = declared;
  const see = (...nodes: SyntaxNode[]) => linksOf(declared, nodes);
  const head = blocks(`### ${titleOf(declared)}`, commentOf(file, statement));
  const [body] = under(node, "body");
  if (!body)
    return blocks(head, fenced("ts", (isValue(declared) ? signatureOf : textOf)(file, node)), see(node));

  // A class is shown without an unexported superclass, because it is shown with that class's members.
  const [superClass] = under(node, "superClass");
  const hidesBase = superClass !== undefined && hiddenBasesOf(declared).length > 0;
  const bases = under(node, "typeParameters", "extends", ...(hidesBase ? [] : ["superClass"]));
  const end = hidesBase ? file.text.lastIndexOf("extends", superClass.start) : body.start;
  const opening = code(oneLine(textOf(file, { start: node.start, end })));
  return blocks(
    head,
    bases.length > 0 && joined(" ", `${opening}.`, see(...bases)),
    list(fieldsOf(declared)),
    ...methodsOf(declared, name),
  );
}

export function client(): string {
  const shown = new Set<Declared>();
  const rankOf = (it: Declared): string =>
    `${[it.name === "Jangada", isValue(it), it.node.type === "ClassDeclaration", true].indexOf(true)}${isValue(it) ? "" : it.name}`;
  const sections = [...ENTRIES].flatMap(([entry, path]) => {
    const exported = exportsOf(path);
    const again = exported
      .filter((it) => shown.has(it))
      .map(linkTo)
      .join(", ");
    const own = exported
      .filter((it) => !shown.has(it))
      .sort((a, b) => rankOf(a).localeCompare(rankOf(b), "en"));
    for (const it of own) shown.add(it);
    return [
      `## Exports of ${code(entry)}`,
      again && `It also exports ${again}.`,
      ...own.map((it) => sectionOf(it)),
    ];
  });
  const others: string[] = [];
  // `sectionOf` adds to the set during this iteration.
  for (const it of titled) if (!shown.has(it)) others.push(sectionOf(it));
  return blocks(...sections, "## Types that are not exported", ...others.sort());
}
