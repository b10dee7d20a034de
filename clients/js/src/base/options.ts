/**
 * Catches mistaken options in calls that change data. For example, `{ expires: 30 }` instead of
 * `{ expiresSeconds: 30 }` would otherwise publish a message that never expires. Unknown names that resemble
 * no real option are allowed, because applications often pass objects that also hold their own settings.
 */
import { JangadaError } from "./errors.ts";
import { warn } from "./warnings.ts";

const typed = (value: unknown, ...types: readonly string[]): boolean => types.includes(typeof value);

/**
 * The validator for each option type. Numbers and booleans may be given as strings, as they come from
 * environment variables, and a number is accepted as text.
 */
const KINDS = {
  "a number": (value) => typed(value, "number", "string") && !Number.isNaN(Number(value)),
  "true or false": (value) => typed(value, "boolean") || value === "true" || value === "false",
  text: (value) => typed(value, "string", "number", "bigint") || (typed(value, "object") && !isOpaque(value)),
  "a number or text": (value) => typed(value, "string", "number") && !Number.isNaN(value),
  "a date": (value) => typed(value, "string") || !Number.isNaN(Number(value)),
  "a list": (value) => Array.isArray(value) || String(JSON.stringify(value)) === "{}",
  "an AbortSignal": (value) => typed((value as AbortSignal).addEventListener, "function"),
  /** Accepts any value. Used for options that are validated elsewhere. */
  any: () => true,
} satisfies Record<string, (value: unknown) => boolean>;

/**
 * Returns whether converting `value` to a string loses its content, giving `[object ...]` or "". Such a value
 * is rejected where an option expects text. An object with a meaningful `toString`, such as a database id, is
 * accepted.
 */
function isOpaque(value: unknown): boolean {
  return /^(?:\[object |$)/.test(String(value));
}

/**
 * Maps every option in `Options` to its runtime type check, so that adding an option without a check is a
 * compile error.
 */
export type OptionChecks<Options> = {
  readonly [Name in Options extends unknown ? keyof Options : never]: keyof typeof KINDS;
};

/**
 * What a client method does: write data, remove data, or act in bulk ("takes many"), as `discardAll` does.
 *
 * This decides which unknown options are rejected as likely mistakes, instead of being ignored. For example,
 * a method that writes rejects `ttl`, because the caller probably meant `expiresSeconds`.
 */
export type OperationKind = "writes" | "removes" | "takes many";

/**
 * A rule that recognizes wrong names for an option, such as `ttl` for `expiresSeconds`. Its patterns are
 * tested against the caller's option name in lowercase, without `-` and `_`.
 */
interface Meaning {
  /**
   * Matches option names that are certainly mistakes, such as writing `ttl` instead of `expiresSeconds`. A
   * client method that is given such an option throws.
   */
  readonly sure?: RegExp;
  /**
   * Matches unknown option names that may or may not be mistakes. For example, `version` could be meant as
   * `ifVersion`, or be the application's own field in the options object. Such a name normally causes a
   * warning instead of an error.
   */
  readonly maybe?: RegExp;
  /**
   * The real options that the caller may have meant by a wrong option name. The error message suggests the
   * first one that the called method supports.
   */
  readonly options?: readonly string[];
  /**
   * Limits this check for wrong option names to some kinds of client method. For example, the check that
   * rejects `ttl` applies only to methods that write. If omitted, the check applies to every method.
   */
  readonly of?: readonly OperationKind[];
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

/**
 * Validates the `options` of the client method named `call` against the types in `declared`. Throws
 * `invalid_request` for a wrong type. Also throws for an unknown option that would be dangerous to ignore,
 * such as a misspelt dry run, precondition, filter, delay or expiry.
 */
export function checkOptions<Options extends object>(
  call: string,
  options: Options,
  declared: OptionChecks<NoInfer<Options>>,
  effect: OperationKind = "writes",
): void {
  if (options && (typeof options !== "object" || Array.isArray(options)))
    refuse(`the options of ${call} are an object, with some of ${Object.keys(declared).join(", ")}`);
  const kinds: Readonly<Record<string, keyof typeof KINDS>> = declared;
  const given = options as Readonly<Record<string, unknown>>;
  for (const name in given) {
    const value = given[name];
    // Treat `false` as unset, because callers write `option: condition && value`.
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
  effect: OperationKind,
): void {
  // A caller may republish a received message and pass `{ ...message }` as the options. Ignore that message's
  // `version` and `expiresAt` fields, which would otherwise be taken as mistakes for `ifVersion` and
  // `expiresSeconds`.
  if ("id" in given && "offset" in given && /^(version|expiresAt)$/.test(name)) return;
  const misspelt = known.find((option) => letters(option) === letters(name));
  const word = plain(misspelt ?? name);
  const meaning = MEANINGS.find(
    ({ sure, maybe, of }) => (of?.includes(effect) ?? true) && (sure?.test(word) || maybe?.test(word)),
  );
  const intended = misspelt ?? meaning?.options?.find((option) => known.includes(option));
  if (meaning === undefined && intended === undefined) return;
  // Ignore an unknown option whose value is `null`, unless the caller seems to have meant `ifVersion`
  // (`MEANINGS[0]`). `ifVersion: null` means "write only if no value exists", so ignoring a misnamed
  // `ifMatch: null` could overwrite a value.
  if (given[name] === null && meaning !== MEANINGS[0]) return;
  const remedy = intended === undefined ? `it takes ${known.join(", ")}` : `use ${intended}`;
  if (meaning?.sure?.test(word) || isMeant(intended, given[name], given))
    refuse(`${call} has no option ${name}, and has changed nothing: ${remedy}`);
  warn(`${call} ignores the option ${name}: ${remedy}`);
}

/**
 * Decides whether an unknown option that resembles the real option `intended` should cause an error, rather
 * than a warning. Returns true if the caller clearly meant `intended`. For example, `version` clearly means
 * `ifVersion` if its `value` looks like a message's id. `given` holds all options of the call.
 */
function isMeant(
  intended: string | undefined,
  value: unknown,
  given: Readonly<Record<string, unknown>>,
): boolean {
  if (intended === undefined || given[intended] !== undefined) return false;
  if (intended === "zone") return (given["cron"] ?? given["at"]) !== undefined;
  return intended === "ifVersion"
    ? EVENT_ID.test(String(value))
    : /^(idempotencyKey|grace|since)/.test(intended);
}

export function refuse(reason: string): never {
  throw new JangadaError("invalid_request", reason);
}
