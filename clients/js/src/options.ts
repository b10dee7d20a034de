/**
 * Checks the options of the calls that change something. In plain JavaScript nothing else notices `{ expires: 30 }`, and the
 * lock would never end. Other unknown names pass, since programs spread their own settings into the options.
 */
import { JangadaError } from "./errors.js";
import { warn } from "./warnings.js";

const typed = (value: unknown, ...types: readonly string[]): boolean => types.includes(typeof value);

/** Numbers and booleans may be text, as they come from the environment, and a number may stand for a name. */
const KINDS = {
  "a number": (value) => typed(value, "number", "string") && !Number.isNaN(Number(value)),
  "true or false": (value) => typed(value, "boolean") || value === "true" || value === "false",
  text: (value) => typed(value, "string", "number", "bigint") || (typed(value, "object") && !isOpaque(value)),
  "a number or text": (value) => typed(value, "string", "number") && !Number.isNaN(value),
  "a date": (value) => typed(value, "string") || !Number.isNaN(Number(value)),
  "a list": (value) => Array.isArray(value) || String(JSON.stringify(value)) === "{}",
  "an AbortSignal": (value) => typed((value as AbortSignal).addEventListener, "function"),
  /** For a value that is checked where it is used. */
  any: () => true,
} satisfies Record<string, (value: unknown) => boolean>;

/** All such values would be sent as the same text, or as none. An id of a database has a text of its own. */
function isOpaque(value: unknown): boolean {
  return /^(?:\[object |$)/.test(String(value));
}

/** Every option of a type with its kind, so that one which is added to the type alone does not compile. */
export type Declared<Options> = {
  readonly [Name in Options extends unknown ? keyof Options : never]: keyof typeof KINDS;
};

/** What a call does, which decides what an option could have meant. */
export type Effect = "writes" | "removes" | "takes many";

/** A meaning that an option may have here or in other libraries. The names are in lower case, without `-` and `_`. */
interface Meaning {
  /** These names are refused. */
  readonly sure?: RegExp;
  /** A program may have these for its own ends, so they get a warning. */
  readonly maybe?: RegExp;
  /** The options that have this meaning. The error names the one that the call takes. */
  readonly options?: readonly string[];
  /** Left out, it matters to every call. */
  readonly of?: readonly Effect[];
}

const MEANINGS: readonly Meaning[] = [
  {
    sure: /^(if($|match|no|vers|abs|exist|pres|un|mod)|onlyif|expected(vers|rev)|(pre)?conditions?$|(etag|cas|nx|xx)$)/,
    maybe: /^(version|revision)$/,
    options: ["ifVersion"],
  },
  { sure: /^(dry(run)?|preview|simulate|whatif|(validate|check)only)$/, options: ["dryRun", "preview"] },
  { sure: /^(patch|merge)$/, of: ["writes"] },
  {
    sure: /^(?:(message)?expir|ttl|timetolive|validfor|[ep]x$)/,
    maybe: /^maxage/,
    options: ["expiresSeconds", "timeoutSeconds"],
    of: ["writes"],
  },
  {
    sure: /^(at|(run|send|start|publish|deliver|due|scheduled?)at|notbefore)$/,
    maybe: /^(due|when)$/,
    options: ["at", "afterSeconds"],
  },
  {
    sure: /^(?:(delay|after)(ms|s|secs?|seconds)?|defer)$/,
    options: ["delay", "afterSeconds"],
  },
  { maybe: /^grace(ms|seconds|period)?$/, options: ["graceSeconds", "grace"] },
  {
    sure: /^((every|repeat)(ms|seconds|every)?|cron(tab|expression)?|schedule)$/,
    maybe: /^interval/,
    options: ["every"],
    of: ["writes"],
  },
  { maybe: /^((time)?zone|tz)$/, options: ["zone"], of: ["writes"] },
  { maybe: /^(idempoten|dedup)/, options: ["idempotencyKey"] },
  { maybe: /^(timeout|deadline)/, options: ["timeoutMs", "timeoutSeconds"] },
  { maybe: /^retain(ed)?$/, options: ["retain"], of: ["writes"] },
  { sure: /^(before|since|until|(old|new)erthan.*|last|keep|keeplast)$/, of: ["removes", "takes many"] },
  {
    sure: /^(ids?|keys?|topics?|filters?|prefix|except|exclude|where)$/,
    maybe: /^(limit|max|count|from|user(name)?|of)$/,
    options: ["user", "max"],
    of: ["takes many"],
  },
  { maybe: /^filters?$/, of: ["removes"] },
];

const plain = (name: string): string => name.toLowerCase().replace(/[-_]/g, "");
const letters = (name: string): string => [...plain(name)].sort().join("");
const EVENT_ID = /^\d+-\d+-\w{4}$/;

/** Throws `invalid_request` for an option of the wrong type, and for an unknown one that would have narrowed, guarded, timed or rehearsed the change. */
export function checkOptions<Options extends object>(
  call: string,
  options: Options,
  declared: Declared<NoInfer<Options>>,
  effect: Effect = "writes",
): void {
  if (options && (typeof options !== "object" || Array.isArray(options)))
    refuse(`the options of ${call} are an object, with some of ${Object.keys(declared).join(", ")}`);
  const kinds: Readonly<Record<string, keyof typeof KINDS>> = declared;
  const given = options as Readonly<Record<string, unknown>>;
  for (const name in given) {
    const value = given[name];
    // `cond && value` gives false, and asks for nothing.
    if (value === undefined || value === false) continue;
    const kind = Object.hasOwn(kinds, name) ? kinds[name] : undefined;
    if (kind === undefined) checkUnknown(call, name, given, Object.keys(kinds), effect);
    else if (value !== null && !KINDS[kind](value)) refuse(`the option ${name} of ${call} is ${kind}`);
  }
  if (kinds["key"] && given["key"] && !["delay", "at", "every", "cron"].some((name) => name in given))
    warn(`${call} ignores the option key, which names a delayed message: idempotencyKey makes a repeat safe`);
}

function checkUnknown(
  call: string,
  name: string,
  given: Readonly<Record<string, unknown>>,
  known: readonly string[],
  effect: Effect,
): void {
  // A message that is passed on brings its own fields along.
  if ("id" in given && "offset" in given && /^(version|expiresAt)$/.test(name)) return;
  const misspelt = known.find((option) => letters(option) === letters(name));
  const word = plain(misspelt ?? name);
  const meaning = MEANINGS.find(
    ({ sure, maybe, of }) => (of?.includes(effect) ?? true) && (sure?.test(word) || maybe?.test(word)),
  );
  const right = misspelt ?? meaning?.options?.find((option) => known.includes(option));
  if (meaning === undefined && right === undefined) return;
  // Only a condition can mean something by null.
  if (given[name] === null && meaning !== MEANINGS[0]) return;
  const remedy = right === undefined ? `it takes ${known.join(", ")}` : `use ${right}`;
  if (meaning?.sure?.test(word) || isMeant(right, given[name], given))
    refuse(`${call} has no option ${name}, and has changed nothing: ${remedy}`);
  warn(`${call} ignores the option ${name}: ${remedy}`);
}

/** Whether the rest of the call shows that a doubtful name stands for the option `right`. */
function isMeant(
  right: string | undefined,
  value: unknown,
  given: Readonly<Record<string, unknown>>,
): boolean {
  if (right === undefined || given[right] !== undefined) return false;
  if (right === "zone") return (given["cron"] ?? given["at"]) !== undefined;
  return right === "ifVersion" ? EVENT_ID.test(String(value)) : /^(idempotencyKey|grace)/.test(right);
}

export function refuse(reason: string): never {
  throw new JangadaError("invalid_request", reason);
}
