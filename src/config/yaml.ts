/**
 * Parses the YAML of settings files and access files, and explains syntax errors. js-yaml builds no syntax tree, so
 * an access file with 50,000 users fits a small heap.
 */
import yaml from "js-yaml";
import { lineAt } from "./encoding.ts";

export const YAML_DEPTH_MAX = 32;
export const QUOTES_ADVICE = 'a value that begins with @, %, * or # needs quotes, as in "@devices"';

const PASTED = [
  [/^```/m, "is a fence of Markdown; remove it"],
  [/(?:^ *-?|:)[\u00a0\u202f]/m, "has a no-break space; replace it with a plain one"],
] as const;

/** The error for a text that is not one YAML document. It has no excerpt, because a line may contain a secret. */
export class YamlError extends Error {}

export interface YamlOptions {
  readonly schema: yaml.Schema;
  /** The maximum number of keys that `<<` may copy in all, if the schema has merge keys. */
  readonly maxTotalMergeKeys?: number;
  /** Receives the first line of each list and mapping. */
  readonly lines?: Map<object, number>;
}

/** Parses a single YAML or JSON document. Throws `YamlError`, whose message names the line. */
export function parseYaml(text: string, { lines, ...options }: YamlOptions): unknown {
  const opened: number[] = [];
  let documentEnd: number | undefined;
  const listener = (event: yaml.EventType, { line, position, result }: yaml.State): void => {
    if (event === "open") {
      if (documentEnd !== undefined) throw secondDocument(text, documentEnd);
      opened.push(line + 1);
      return;
    }
    const first = opened.pop() ?? 1;
    if (opened.length === 0) documentEnd = position;
    if (typeof result === "object" && result !== null && !lines?.has(result)) lines?.set(result, first);
  };
  try {
    const bounded = { ...options, maxDepth: YAML_DEPTH_MAX };
    return yaml.load(text, { ...bounded, listener });
  } catch (error) {
    if (!(error instanceof yaml.YAMLException)) throw error;
    const { line, position } = error.mark ?? { line: 0, position: 0 };
    const [cause, advice] = causeOf(error.reason, text, position);
    const fault = `is not YAML: ${cause} at line ${line + 1}${advice === undefined ? "" : `; ${advice}`}`;
    throw new YamlError(pastedFault(text) ?? fault);
  }
}

function secondDocument(text: string, firstEnd: number): YamlError {
  const marker = firstEnd + Math.max(0, text.slice(firstEnd).search(/^---/m));
  return new YamlError(`a second document begins at line ${lineAt(text, marker)}; remove the ---`);
}

/** Describes a syntax error. The text near `position` often shows a likelier mistake than the parser's `reason`. */
function causeOf(reason: string, text: string, position: number): [cause: string, advice?: string] {
  const start = text.lastIndexOf("\n", position - 1) + 1;
  if (/tab|indent|end of the stream/.test(reason) && /^ *\t/.test(text.slice(start, position + 1)))
    return ["it is indented with a tab", "use spaces"];
  if (/[@%`]/.test(text.charAt(position)))
    return [`a value begins with the reserved character ${text[position]}`, QUOTES_ADVICE];
  // Remove any alias or tag name that the parser's error quotes. An unquoted secret that starts with `*` or `!` is
  // parsed as such a name, and must not be printed.
  const cause = reason.replace(/ ("|!<).*/s, "");
  // Search the preceding 200 characters too, because the parser usually reports a C-style comment a line later.
  if (/(^|\s)\/[/*]/.test(text.slice(Math.max(0, start - 200), position + 2)))
    return [cause, "comments begin with #"];
  return /duplicated|nesting/.test(reason) ? [cause] : [cause, QUOTES_ADVICE];
}

/**
 * Looks in invalid YAML for artifacts of pasting from a web page or chat, such as Markdown fences. Returns a
 * message about the first one found.
 */
export function pastedFault(text: string): string | undefined {
  for (const [form, fault] of PASTED) {
    const at = text.search(form);
    if (at !== -1) return `line ${lineAt(text, at)} ${fault}`;
  }
  return undefined;
}
