/** The document of GET and PUT /access as a YAML file. The node checks its content. */
import { Document, isMap, isNode, isPair, LineCounter, parseDocument, visit } from "yaml";
import { asError } from "../../../common/errors.js";
import { LIMIT_NAMES } from "../../access/model.js";
import { ClientFailure } from "../base/failure.js";
import { oneLine } from "../base/output.js";
import type { Fields } from "../remote/http.js";

const HEADER =
  "# Users and rights of a Jangada cluster. `jangada access apply FILE` also removes what is not listed here.\n";

function isDefault(value: unknown): boolean {
  return value === false || value === 0 || (Array.isArray(value) && value.length === 0);
}

/** One line for each user, grant and limit, so that a diff shows whole rules. */
export function accessFile(parts: Readonly<Record<string, readonly Fields[]>>): string {
  const texts = Object.entries(parts).map(([part, rows]) => {
    const short = rows.map((row) =>
      Object.fromEntries(Object.entries(row).filter(([, value]) => !isDefault(value))),
    );
    const document = new Document({ [part]: short }, { compat: "yaml-1.1" });
    visit(document, {
      Map(key, map) {
        map.flow = typeof key === "number" && part !== "issuers";
      },
    });
    return document.toString({ lineWidth: 0, flowCollectionPadding: false });
  });
  return [HEADER, ...texts].join("\n");
}

export interface ParsedFile {
  readonly body: object;
  /** The node's complaint, with the file, and the line of the entry that it names. */
  located(complaint: string): string;
}

const NOT_TEXT: readonly string[] = ["blocked", "passwordHash", ...LIMIT_NAMES];
const LISTS: readonly string[] = ["users", "grants", "limits", "issuers", "groups"];
const QUOTES = 'a value that begins with @, % or # needs quotes, as in "@devices"';

/** Takes YAML or JSON. Throws `ClientFailure` `input_failed`, without an excerpt: a line may hold a secret. */
export function parseAccessFile(text: string, file: string): ParsedFile {
  const lineCounter = new LineCounter();
  const document = parseDocument(text, { lineCounter, prettyErrors: false, merge: true });
  const placed = (problem: string, offset?: number): string =>
    oneLine(`${file}${offset === undefined ? "" : `, line ${lineCounter.linePos(offset).line}`}: ${problem}`);
  const refuse = (problem: string, offset?: number): never => {
    throw new ClientFailure("input_failed", placed(problem, offset));
  };
  if (text.includes("\0")) refuse("is neither UTF-8 nor UTF-16; save it as UTF-8");
  const [error] = document.errors;
  if (error?.code === "MULTIPLE_DOCS") refuse("a second document begins; remove the ---", error.pos[0]);
  if (error !== undefined) refuse(`is not YAML: ${error.message.split(': "')[0]}; ${QUOTES}`, error.pos[0]);
  if (!isMap(document.contents)) refuse("has no lists of users and grants; begin with jangada access export");
  visit(document, {
    Scalar(place, scalar, path) {
      const key = String(path.findLast(isPair)?.key);
      const { source = "", range } = scalar;
      if (source.includes("\ufffd"))
        refuse("is not UTF-8 (a Windows code page?); save it as UTF-8", range?.[0]);
      if (place === "key" || typeof scalar.value === "string") return undefined;
      // The last entry of a list was deleted.
      if (scalar.value === null && place === "value" && LISTS.includes(key)) return document.createNode([]);
      if (source === "") refuse(`${key} has no value; ${QUOTES}`, range?.[0]);
      // The device 007 is not the number 7.
      if (!NOT_TEXT.includes(key)) scalar.value = source;
      return undefined;
    },
  });
  const located = (complaint: string): string => {
    const [, part, index] = /\b(users|grants|limits|issuers)[.[](\d+)/.exec(complaint) ?? [];
    const entry = part && document.getIn([part, Number(index)], true);
    return placed(complaint, isNode(entry) ? entry.range?.[0] : undefined);
  };
  try {
    // A fleet may share one anchor; the count still stops aliases of aliases.
    return { body: document.toJS({ maxAliasCount: text.length }), located };
  } catch (cause) {
    return refuse(`is not YAML: ${asError(cause).message}`);
  }
}
