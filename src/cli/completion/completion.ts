/**
 * `jangada completion`: prints a tab completion script for a shell. On each Tab, the script runs
 * `jangada completion SHELL -- LINE`, which prints one candidate per line.
 *
 * Candidates include topic names, in which a malicious client could put shell code. The scripts therefore
 * never evaluate a candidate, as `compgen -W` would.
 */

import { parseArgs } from "node:util";
import { rowsIn } from "../../../clients/js/src/requests/managing.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { escaped } from "../../../common/format.ts";
import { BUILT_IN_GROUPS } from "../../base/access/model.ts";
import { ConfigError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { suggestion } from "../../config/nearest.ts";
import type { CliCommand } from "../base/command.ts";
import { print } from "../base/output.ts";
import { call } from "../remote/api.ts";
import { type NodeOptions, selectNode } from "../remote/select-node.ts";
import { escapedForBash, splitLine, type TypedLine } from "./shell-words.ts";

/** The exit code that asks the shell to complete file names. */
const FILES = 3;

const BASH = `# eval "$(jangada completion bash)"
_jangada() {
  local found word
  COMPREPLY=()
  found=$(jangada completion bash -- "\${COMP_LINE:0:COMP_POINT}" "$2" 2>/dev/null)
  if [ $? = ${FILES} ]; then compopt -o default 2>/dev/null; fi
  while IFS= read -r word; do
    if [ -n "$word" ]; then COMPREPLY+=("$word"); fi
  done <<< "$found"
}
# bash 3 has no compopt: there file names are offered whenever nothing else is.
if type compopt >/dev/null 2>&1; then complete -F _jangada jangada; else complete -o default -F _jangada jangada; fi
`;

const ZSH = `# eval "$(jangada completion zsh)"
(( $+functions[compdef] )) || { autoload -U compinit && compinit; }
_jangada() {
  local found
  found=$(jangada completion zsh -- "\${words[1,CURRENT-1]} $QIPREFIX$PREFIX" 2>/dev/null)
  if (( $? == ${FILES} )); then
    compset -P 1 '--*='
    _files
  else
    compadd -- \${(f)found}
  fi
}
compdef _jangada jangada
`;

const FISH = `# jangada completion fish | source
function __jangada
  jangada completion fish -- (commandline -cp | string collect) 2>/dev/null
  if test $status = ${FILES}
    # A command without completions of its own gets file names.
    complete -C "__jangada_files "(commandline -ct)
  end
end
complete -c jangada -f -a '(__jangada)'
`;

const SCRIPTS: ReadonlyMap<string, string> = new Map([
  ["bash", BASH],
  ["zsh", ZSH],
  ["fish", FISH],
]);

/**
 * Trims and escapes completion candidates for bash. Unlike zsh and fish, bash replaces only the part of a
 * word after a quote, `=` or `:`. `replaced` is that part. For example, if `line` ends in `a:b`, the
 * candidate `a:bc` must become `bc`. Escaping is needed because bash inserts the text verbatim.
 */
function forBash(candidates: readonly string[], line: string, replaced: string): readonly string[] {
  const kept = splitLine(line.slice(0, line.length - replaced.length));
  return candidates.map((word) => escapedForBash(word.slice(kept.last.length), kept.quote));
}

/** The names of all commands, and a function that loads one of them. */
export interface Commands {
  readonly names: readonly string[];
  load(name: string): Promise<CliCommand>;
}

/** Creates the `completion` command. It is given the list of commands, because that list includes this one. */
export function completionOf(commands: Commands): CliCommand {
  const names = [...SCRIPTS.keys()];
  return {
    name: "completion",
    usage: `completion ${names.join("|")}`,
    summary: "print a script for tab completion of commands, flags and topics",
    takes: [names.join("|")],
    details: () =>
      `Add one of these lines to your shell's start-up file:

  eval "$(jangada completion bash)"   # ~/.bashrc
  eval "$(jangada completion zsh)"    # ~/.zshrc
  jangada completion fish | source    # ~/.config/fish/config.fish`,
    async run([shell = "", dashes, line = "", replaced = ""]) {
      const script = SCRIPTS.get(shell);
      if (script === undefined) {
        throw new ConfigError(`completion needs one of ${names.join(", ")}${suggestion(shell, names)}`);
      }
      if (dashes !== "--") {
        await print(script);
        return 0;
      }
      const found = await candidatesFor(commands, splitLine(line, shell === "fish"));
      if (found === "files") return FILES;
      // Drop candidates with characters such as bidirectional overrides, which could disguise the command
      // line.
      const plain = found.filter((word) => escaped(word) === word);
      // In fish, offer names that start with `~` only after an opening quote. Otherwise fish inserts the `~`
      // unquoted and expands it.
      const safe =
        shell === "fish" && /\s~?$/.test(line) ? plain.filter((word) => !word.startsWith("~")) : plain;
      const words = shell === "bash" ? forBash(safe, line, replaced) : safe;
      await print(words.map((word) => `${word}\n`).join(""));
      return 0;
    },
  };
}

/**
 * The timeout for fetching completion candidates. It is short because the shell is blocked during the
 * request.
 */
const SILENCE_MS_MAX = 2_000;
const FILE_PLACEHOLDERS: readonly string[] = ["DIR", "FILE", "PATH"];

interface Listing {
  readonly path: string;
  readonly rows: string;
  readonly field: string;
  /**
   * The query parameters, such as `prefix`, to send when fetching completion candidates from this HTTP route.
   * List only those that the route supports, because the node logs unknown ones.
   */
  readonly takes?: readonly string[];
  readonly adjust?: (names: readonly string[]) => readonly string[];
}

const TOPICS: Listing = {
  path: "topics",
  rows: "topics",
  field: "name",
  takes: ["consistency", "limit", "prefix"],
};
const USERS: Listing = { path: "access/users", rows: "users", field: "name", takes: ["limit", "prefix"] };
const CONSUMERS: Listing = { path: "consumers", rows: "consumers", field: "name", takes: ["limit"] };
/**
 * The route that lists completion candidates for each kind of argument, keyed by the argument's name in the
 * usage text.
 */
const LISTINGS: Readonly<Record<string, Listing>> = {
  TOPIC: TOPICS,
  FILTER: TOPICS,
  NAME: TOPICS,
  "CLIENT-ID": { path: "sessions", rows: "sessions", field: "clientId", takes: ["consistency", "limit"] },
  ID: { path: "cluster", rows: "members", field: "id", takes: ["consistency"] },
  RULE: { path: "retention", rows: "rules", field: "filter", takes: ["consistency"] },
  SCHEMA: { path: "schemas", rows: "schemas", field: "filter", takes: ["consistency"] },
  ALARM: { path: "alarms", rows: "alarms", field: "name" },
  CONSUMER: CONSUMERS,
  USER: USERS,
  WHO: USERS,
  GROUP: {
    path: "access/grants",
    rows: "grants",
    field: "to",
    adjust: (names) => [...new Set([...BUILT_IN_GROUPS, ...names.filter((name) => name.startsWith("@"))])],
  },
  ISSUER: { path: "access/issuers", rows: "issuers", field: "name" },
};

/**
 * Returns the completion candidates for the last word of `line`, or "files" if the shell should complete file
 * names.
 */
export async function candidatesFor(
  { names, load }: Commands,
  line: TypedLine,
): Promise<readonly string[] | "files"> {
  const { last } = line;
  const typed = line.words.slice(1);
  const [name, ...args] = (typed[0] ?? last).startsWith("-") ? ["serve", ...typed] : typed;
  let all: readonly string[] | "files" = [];
  if (name === undefined) all = [...names, "help", "version"];
  else if (name === "help" && args.length === 0) all = names;
  else if (names.includes(name)) all = await within(await load(name), args, last);
  return all === "files" ? all : all.filter((word) => word.startsWith(last) && !/\p{Cc}/u.test(word));
}

async function within(
  { options = {}, verbs, takes = [] }: CliCommand,
  args: string[],
  last: string,
): Promise<readonly string[] | "files"> {
  const flags = new Map(Object.entries(options).map(([name, { kind }]) => [name, kind.placeholder]));
  const types = [...flags].map(
    ([name, value]) => [name, { type: value === "" ? "boolean" : "string" }] as const,
  );
  const { values, positionals } = parseArgs({ args, options: Object.fromEntries(types), strict: false });
  // After the first argument, or once it looks like a group, complete a subcommand whose name was left out.
  const first = positionals[0] ?? (last.startsWith("@") ? last : undefined);
  if (verbs?.optional !== undefined && first !== undefined && !verbs.words.has(first))
    positionals.unshift(verbs.optional);
  const [verb] = positionals;
  const takesFlags = !args.includes("--");
  const inline = /^--[\w-]+=/.exec(last)?.[0] ?? "";
  const placeholder = flags.get(/^--([\w-]+)$/.exec(inline.slice(0, -1) || (args.at(-1) ?? ""))?.[1] ?? "");
  const given = Object.fromEntries(Object.entries(values).filter(([, value]) => typeof value === "string"));
  const ofFlag = placeholder === "CONSUMER" || placeholder === "TOPIC" ? LISTINGS[placeholder] : undefined;
  if (takesFlags && ofFlag !== undefined)
    return (await namesAt(given, ofFlag, last.slice(inline.length)).catch(() => [])).map(
      (word) => inline + word,
    );
  if (takesFlags && placeholder) {
    return FILE_PLACEHOLDERS.includes(placeholder)
      ? "files"
      : choicesOf(placeholder).map((word) => inline + word);
  }
  if (takesFlags && (last.startsWith("-") || (verbs === undefined && takes.length === 0))) {
    const fits = (flag: string): boolean =>
      verb === undefined || (verbs?.onlyWith[flag]?.includes(verb) ?? true);
    return [...flags.keys(), "help"].filter(fits).map((flag) => `--${flag}`);
  }
  const wanted =
    verbs === undefined
      ? takes
      : [[...verbs.words.keys()].join("|"), ...(verbs.words.get(verb ?? "")?.takes ?? [])];
  const argument = (wanted[positionals.length] ?? wanted.find((one) => one.includes("...")) ?? "").replace(
    /[[\].]/g,
    "",
  );
  if (FILE_PLACEHOLDERS.includes(argument)) return "files";
  const listing = LISTINGS[argument === "WHO" && last.startsWith("@") ? "GROUP" : argument];
  if (listing === undefined) return choicesOf(argument);
  // Ignore errors, because a message would corrupt the line that the user is typing.
  const names = await namesAt(given, listing, last).catch(() => []);
  // Offer names that start with `-` only after `--`. Any client can name a topic "--url=...", which would be
  // parsed as a flag.
  return names.filter((name) => !takesFlags || !name.startsWith("-"));
}

/**
 * Returns the words that tab completion can offer for an argument, given its description in the usage text.
 * For `earliest|ID` that is only `earliest`, because a word in capitals stands for a value that the user
 * supplies.
 */
function choicesOf(placeholder: string): readonly string[] {
  return placeholder.split("|").filter((word) => /^[a-z,]+$/.test(word));
}

async function namesAt(
  given: NodeOptions,
  { path, rows, field, takes = [], adjust }: Listing,
  prefix: string,
): Promise<readonly string[]> {
  const all = { consistency: "local", limit: limits.listLimitMax, prefix: prefix || undefined };
  const query = Object.fromEntries(Object.entries(all).filter(([name]) => takes.includes(name)));
  const asked = { query, responseMsMax: SILENCE_MS_MAX };
  const page = await call<Pick<Wire.TopicPage, "next">>(
    await selectNode(given, false),
    `GET ${path}`,
    {},
    asked,
  );
  // Offer no completions if the node has returned only the first page of names. A partial list would mislead
  // the shell: given `aa1` and `aa2`, it inserts `aa`, although the user may want `ab` from the next page.
  if (page.next) return [];
  const names = rowsIn<Record<string, unknown>>(page, rows, {}).map((row) => String(row[field]));
  return adjust?.(names) ?? names;
}
