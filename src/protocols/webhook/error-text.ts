/**
 * Extracts what an endpoint says about an error, so that an operator can read it. The text is logged and stored
 * in dead letters, and error responses often echo the request, so the webhook's secrets are masked.
 */
import { MASK } from "./destination.ts";

const CHARACTERS_MAX = 200;
/** The JSON fields in which APIs describe an error, the most specific first. */
const MESSAGE_FIELDS = ["error_description", "description", "detail", "message", "error", "title"];
const WORD = /[\p{L}\p{N}]+/gu;
/** A word that has this many consecutive characters of a secret is masked, as in an abbreviated token. */
const FRAGMENT_LENGTH = 6;
/** A shorter part of a secret is masked only as a whole word, because many ordinary words contain it. */
const FRAGMENT_LENGTH_MIN = 4;
/** Matches what looks like a key or signature, which may be a secret that only the endpoint knows. */
const TOKEN = /(?=[\w+/=-]*\d)[\w+/=-]{32,}/g;

/**
 * Returns the message in an error response's body as one short line, or "" if the body is empty, binary or a
 * web page.
 */
export function errorTextOf(body: string, secrets: readonly string[]): string {
  if (/^\s*(<|$)/.test(body) || body.includes("\0") || /\ufffd./s.test(body)) return "";
  const json = parseOrNull(body);
  const line = (json === null ? body : (messageIn(json) ?? JSON.stringify(json)))
    .replace(/\p{Cf}/gu, "")
    .replace(/[\s\p{Cc}]+/gu, " ")
    .replaceAll('"', "'")
    .trim();
  const text = withoutSecrets(line, secrets);
  return (text.length > CHARACTERS_MAX ? `${text.slice(0, CHARACTERS_MAX)}...` : text).toWellFormed();
}

function parseOrNull(body: string): unknown {
  try {
    return JSON.parse(body);
  } catch {
    return null;
  }
}

function messageIn(json: unknown): string | undefined {
  if (typeof json === "string") return json || undefined;
  if (typeof json !== "object" || json === null) return undefined;
  return MESSAGE_FIELDS.map((name) => messageIn((json as Record<string, unknown>)[name])).find(Boolean);
}

/**
 * Masks the words that come from a secret. It compares words instead of whole secrets, because an endpoint may
 * escape their punctuation, change their case or shorten them.
 */
function withoutSecrets(text: string, secrets: readonly string[]): string {
  const parts = new Set(secrets.join(" ").toLowerCase().match(WORD));
  const fragments = new Set(
    [...parts].flatMap((part) => slicesOf(part, Math.min(part.length, FRAGMENT_LENGTH))),
  );
  const isSecret = (word: string): boolean => {
    for (let length = FRAGMENT_LENGTH_MIN; length <= FRAGMENT_LENGTH; length += 1)
      if (slicesOf(word, length).some((slice) => fragments.has(slice))) return true;
    return parts.has(word);
  };
  return text.replace(TOKEN, MASK).replace(WORD, (word) => (isSecret(word.toLowerCase()) ? MASK : word));
}

function slicesOf(word: string, length: number): string[] {
  return Array.from({ length: word.length - length + 1 }, (_, at) => word.slice(at, at + length));
}
