/** Reads a schema's text, and describes refusals and trials, in the same way for the CLI, the dashboard and the node. */
import { formatCount, formatNumber } from "../../../common/format.ts";
import { describePublisher, type PublisherFields } from "./publisher-text.ts";

/** Parses the text of a schema. The error for text that is not JSON begins with `name`, and gives the place. */
export function parseSchema(text: string, name: string): unknown {
  if (text.trim() === "") throw new Error(`${name} is empty`);
  const fault = syntaxFault(text);
  if (fault === "") return JSON.parse(text);
  throw new Error(`${name} is not valid JSON: ${placeText(text, fault)}`);
}

/** Returns the message with which `JSON.parse` refuses a text, or "" if it accepts it. */
function syntaxFault(text: string): string {
  try {
    JSON.parse(text);
    return "";
  } catch (error) {
    return (error as Error).message;
  }
}

/** Rewrites V8's message with a line and a column. The messages of other engines are left as they are. */
function placeText(text: string, fault: string): string {
  const at = offsetOf(text, fault);
  if (at === undefined) return fault;
  const isEnd = text.slice(at).trim() === "";
  const lines = (isEnd ? text.trimEnd() : text.slice(0, at)).split("\n");
  if (isEnd) return `it ends too early, at line ${lines.length}`;
  const [character = ""] = text.slice(at, at + 2);
  const code = `U+${character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0")}`;
  const shown = character === "\n" ? "line break" : /[\p{C}\p{Z}]/u.test(character) ? code : character;
  return `unexpected ${shown} at line ${lines.length}, column ${(lines.at(-1)?.length ?? 0) + 1}`;
}

function offsetOf(text: string, fault: string): number | undefined {
  if (fault.startsWith("Unexpected end")) return text.length;
  if (!fault.startsWith("Unexpected token")) {
    const position = /at position (\d+)/.exec(fault)?.[1];
    return position === undefined ? undefined : Number(position);
  }
  // This message has no position, so search for the shortest start of the text that causes it.
  let [low, high] = [0, text.length - 1];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (syntaxFault(text.slice(0, middle + 1)).startsWith("Unexpected token")) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Describes who sent an invalid message. A name that is not recorded is missing or empty. */
export function publisherText({ user, clientId, bridge }: PublisherFields): string {
  const names = { ...(user && { user }), ...(clientId && { clientId }), ...(bridge && { bridge }) };
  return describePublisher(user || clientId || bridge ? names : null);
}

interface Example {
  readonly kind: "message" | "retained" | "delayed" | "will";
  readonly topic: string;
  readonly id: string;
  readonly reason: string;
}

/** The result of trying a schema on stored messages. */
export interface Trial {
  readonly checked: number;
  readonly invalid: number;
  readonly examples: readonly Example[];
  readonly warnings: readonly string[];
}

export function trialText({ checked, invalid, examples }: Trial): string {
  if (checked === 0) return "no stored message to check";
  const result = invalid === 0 ? "none is" : `${formatNumber(invalid)} ${invalid === 1 ? "is" : "are"}`;
  const sample = examples.length < invalid ? "; here is the first for each reason" : "";
  return `checked ${formatCount(checked, "message")}: ${result} invalid${sample}`;
}

export function exampleText({ kind, topic, id, reason }: Example): string {
  const what = {
    message: `message ${id}`,
    retained: "the retained message",
    delayed: `the delayed message ${id}`,
    will: `the will of client ${id}`,
  }[kind];
  return `${what} on ${topic}: ${reason}`;
}

/** Returns the examples that subscribers may yet get, because a schema does not stop what was accepted before it. */
export const waitingExamples = ({ examples }: Trial): readonly Example[] =>
  examples.filter(({ kind }) => kind !== "message");
