/** `jangada retention`: the rules that say how long the topics of a filter keep their messages. */
import {
  type ListedRule,
  type RetentionInForce,
  type RetentionRule,
  RetentionRules,
  type RuleChange,
} from "../../clients/js/src/retention.js";
import { formatSpan, quoted } from "../../common/format.js";
import { bytes, count, oneOf, printable, toggle } from "../config/kinds.js";
import { approximateBytes, formatBytes, formatDurationMs } from "../config/units.js";
import { ConfigError } from "../errors.js";
import { jsonOption, report } from "./access/api.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "./base/command.js";
import { counted, note, oneLine, print, table } from "./base/output.js";
import { askedVerb, type Verbs } from "./base/verbs.js";
import { explained } from "./consumers/api.js";
import { askAt } from "./remote/http.js";
import { logIn, nodeOptions } from "./remote/log-in.js";

const options = {
  age: { kind: printable("TIME|forever"), help: "set: how long messages are kept, such as 30d" },
  bytes: {
    kind: bytes(1),
    help: "set: the rule's own budget on disk, for all its topics together, such as 20GiB",
  },
  last: { kind: count(1, Number.MAX_SAFE_INTEGER), help: "set: keep the last N messages of each topic" },
  "when-full": {
    kind: oneOf(["drop", "refuse"]),
    help: "set: whether a full budget drops its oldest messages (the default) or refuses new ones",
  },
  "dry-run": { kind: toggle(), help: "set, rm: only tell what the change would remove" },
  json: jsonOption,
  ...nodeOptions,
};

type RetentionOptions = Given<typeof options>;

const verbs: Verbs<RetentionOptions, RetentionRules> = {
  command: "retention",
  words: new Map([
    ["set", { takes: ["FILTER"], run: set }],
    ["ls", { takes: [], run: list }],
    ["rm", { takes: ["RULE"], run: remove }],
    ["why", { takes: ["TOPIC"], run: why }],
  ]),
  onlyWith: { age: ["set"], bytes: ["set"], last: ["set"], "when-full": ["set"], "dry-run": ["set", "rm"] },
};

export const retention: CliCommand = {
  name: "retention",
  usage: "retention set|ls|rm|why [FILTER]",
  summary: "set how long topics keep their messages",
  options,
  verbs,
  details: () => `Subcommands:
  retention set FILTER   add the rule of a filter, or replace it whole
  retention ls           list the rules, with what each keeps and how far back it reaches
  retention rm RULE      remove a rule, which is named by its filter
  retention why TOPIC    tell which retention holds for a topic, and where it comes from

A topic's own retention wins, then the most specific rule, then the node's limits. A limit that a
rule leaves out does not apply. Both set and rm can remove messages for good: try --dry-run first.

  jangada retention set 'dev/+/telemetry' --age 30d --bytes 20GiB

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options, [
      [["retention-age", "max-age", "ttl"], "did you mean --age?"],
      [["retention-bytes", "max-bytes", "size"], "did you mean --bytes?"],
      [["preview"], "did you mean --dry-run?"],
    ]);
    const { verb, args } = askedVerb(verbs, positionals, given);
    if (verb.run === set && (given.age ?? given.bytes ?? given.last) === undefined)
      throw new ConfigError("retention set needs --age, --bytes or --last");
    const base = await logIn(given);
    await verb
      .run(new RetentionRules((asked) => askAt(base, asked)), args, given)
      .catch((failure: unknown) => {
        throw explained(failure, base, "retention rules");
      });
    return 0;
  },
};

/** As the arguments of `retention set`, so that a replaced rule can be put back. */
function ruleWords({ filter, age, bytes, last, whenFull }: RetentionRule): string {
  const flags = [
    age && `--age ${age}`,
    bytes && `--bytes ${formatBytes(bytes)}`,
    last && `--last ${last}`,
    whenFull === "refuse" && "--when-full refuse",
  ];
  return [quoted(filter), ...flags.filter(Boolean)].join(" ");
}

async function reportChange(given: RetentionOptions, change: RuleChange): Promise<void> {
  const { dryRun, rule, previous, topics, removes, warnings } = change;
  const lines = dryRun ? ["dry run: nothing was changed"] : [];
  const ruled = `(${counted(topics, "topic")})`;
  if (rule) lines.push(`${dryRun ? "would set" : "set"} ${ruleWords(rule)} ${ruled}`);
  if (rule && previous) lines.push(`in place of ${ruleWords(previous)}`);
  else if (previous) lines.push(`${dryRun ? "would remove" : "removed"} ${ruleWords(previous)} ${ruled}`);
  const lost = `${counted(removes.messages, "message")} (${approximateBytes(removes.bytes)}) of ${counted(removes.topics, "topic")}`;
  lines.push(
    `this ${dryRun ? "would remove" : "removes"} ${removes.messages === 0 ? "no messages now" : lost}`,
  );
  await report(given, change, lines);
  for (const warning of warnings) note(`warning: ${oneLine(warning)}`);
}

async function set(
  rules: RetentionRules,
  [filter = ""]: readonly string[],
  given: RetentionOptions,
): Promise<void> {
  const { age, bytes, last, "when-full": whenFull, "dry-run": dryRun } = given;
  await reportChange(given, await rules.set(filter, { age, bytes, last, whenFull }, { dryRun }));
}

async function remove(
  rules: RetentionRules,
  [filter = ""]: readonly string[],
  given: RetentionOptions,
): Promise<void> {
  await reportChange(given, await rules.delete(filter, { dryRun: given["dry-run"] }));
}

const COLUMNS: Readonly<Record<string, (rule: ListedRule) => string | number | null>> = {
  age: ({ age }) => age,
  last: ({ last }) => last,
  budget: ({ bytes }) => bytes && approximateBytes(bytes),
  "when full": ({ bytes, whenFull }) => bytes && whenFull,
  used: ({ usedBytes }) => approximateBytes(usedBytes),
  topics: ({ topics }) => topics,
  messages: ({ messages }) => messages,
  reaches: ({ reachMs }) => reachMs && formatSpan(reachMs),
  state: ({ state }) => state,
  filter: ({ filter }) => filter,
};

async function list(rules: RetentionRules, _args: readonly string[], given: RetentionOptions): Promise<void> {
  const { rules: all, defaults } = await rules.list();
  if (given.json === true) return print(all.map((rule) => `${JSON.stringify(rule)}\n`).join(""));
  const rows = all.map((rule) => Object.values(COLUMNS).map((cellOf) => String(cellOf(rule) ?? "-")));
  const limits = `${formatDurationMs(defaults.ageMs)}, and up to ${approximateBytes(defaults.bytes)} together`;
  await print(`${table(Object.keys(COLUMNS), rows)}topics without a rule keep messages for ${limits}\n`);
}

/** Each limit of a topic with its source. */
export function inForceLines(inForce: RetentionInForce): readonly string[] {
  const { age, ageFrom, bytes, last, rule, nodeBytes, refusing } = inForce;
  const from = { topic: "the topic's own retention", rule: "the rule", node: "the node's --retention-age" };
  return [
    `rule: ${rule === null ? "none matches" : ruleWords(rule)}`,
    `age: ${age}, from ${from[ageFrom]}`,
    ...(last === null ? [] : [`last: ${counted(last, "message")}, from ${from.rule}`]),
    ...(bytes === null ? [] : [`payloads: ${approximateBytes(bytes)}, from ${from.topic}`]),
    rule?.bytes
      ? `disk: shares the rule's budget of ${approximateBytes(rule.bytes)}${refusing ? ", which is full and refuses new messages" : ""}`
      : `disk: shares the node's --retention-bytes of ${approximateBytes(nodeBytes)}`,
  ];
}

async function why(
  rules: RetentionRules,
  [topic = ""]: readonly string[],
  given: RetentionOptions,
): Promise<void> {
  const reason = await rules.why(topic);
  const others = reason.overridden.map((rule) => `less specific, so without effect: ${ruleWords(rule)}`);
  await report(given, reason, [...inForceLines(reason), ...others]);
}
