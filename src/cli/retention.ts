/** `jangada retention`: manages the rules for how long the topics that match a filter keep their messages. */

import * as z from "zod";
import { historyText } from "../../clients/history-text.ts";
import type {
  ListedRule,
  RetentionInForce,
  RetentionRule,
  RuleChange,
} from "../../clients/js/src/administration/retention.ts";
import type * as Wire from "../../clients/js/src/wire.ts";
import { formatBytes, formatSpan, quoted } from "../../common/format.ts";
import { formatDurationMs, formatExactBytes } from "../../common/units.ts";
import { ConfigError } from "../base/errors.ts";
import { type Removals, removalsText, removesAny } from "../base/texts/removals.ts";
import { bytes, count, oneOf, printable, type SettingKind, toggle } from "../config/kinds.ts";
import { postponedText } from "../services/retention/rule-advice.ts";
import { type CliCommand, type Given, jsonOption } from "./base/command.ts";
import { ClientFailure } from "./base/failure.ts";
import { counted, noteWarning, oneLine, print, report, table } from "./base/output.ts";
import { verbCommand } from "./base/verbs.ts";
import { call, clientOf } from "./remote/api.ts";
import { ask, confirmLoss, hasTerminal } from "./remote/confirmation.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";

/**
 * Matches a size of up to four digits without a unit. So few bytes would hold almost nothing, so the user
 * probably meant MiB or GiB.
 */
export const FEW_BYTES = /^\s*\d{1,4}(\.\d+)?\s*$/;

const budget: SettingKind<number> = {
  ...bytes(1),
  schema: z
    .unknown()
    .refine(
      (written) => !FEW_BYTES.test(String(written)),
      "needs a unit: write 20GiB or 500MiB, or 20B if you mean so few bytes",
    )
    .pipe(bytes(1).schema),
};

const options = {
  age: { kind: printable("TIME|forever"), help: "set: how long messages are kept, such as 30d" },
  bytes: {
    kind: budget,
    help: "set: the rule's disk budget, shared by all its topics, such as 20GiB",
  },
  last: { kind: count(1, Number.MAX_SAFE_INTEGER), help: "set: keep the last N messages of each topic" },
  "when-full": {
    kind: oneOf(["drop", "refuse"]),
    help: "set: whether to drop the oldest messages (the default) or reject new ones when the budget is full",
  },
  "dry-run": { kind: toggle(), help: "set, rm, apply: change nothing, and show what would be removed" },
  yes: { kind: toggle(), help: "set, rm, apply: remove messages without asking for confirmation" },
  json: jsonOption,
  ...nodeOptions,
};

type RetentionOptions = Given<typeof options>;

export const retention: CliCommand = verbCommand({
  name: "retention",
  usage: "retention set|ls|rm|why|apply [FILTER]",
  summary: "set how long topics keep their messages",
  options,
  verbs: {
    set: { takes: ["FILTER"], flags: ["age", "bytes", "last", "when-full", "dry-run", "yes"], run: set },
    ls: { takes: [], run: list },
    rm: { takes: ["RULE"], flags: ["dry-run", "yes"], run: remove },
    why: { takes: ["TOPIC"], run: why },
    apply: { takes: [], flags: ["dry-run", "yes"], run: apply },
  },
  help: `Subcommands:
  retention set FILTER   create or replace the rule for a topic filter
  retention ls           list the rules, with their disk usage and how much history they hold
  retention rm RULE      remove a rule, which is named by its filter
  retention why TOPIC    show which limits apply to a topic, and where they are set
  retention apply        end the 24-hour grace period that follows a change of settings or a clock
                         jump, and remove the affected messages now

A topic's own retention takes precedence, then the most specific rule, then the node's limits. A
limit that a rule leaves out does not apply. If set or rm would remove messages, it asks first, or
needs --yes without a terminal.

  jangada retention set 'dev/+/telemetry' --age 30d --bytes 20GiB`,
  advice: [
    [["retention-age", "max-age", "ttl"], "did you mean --age?"],
    [["retention-bytes", "max-bytes", "size"], "did you mean --bytes?"],
    [["preview"], "did you mean --dry-run?"],
  ],
  check(verb, _args, given) {
    if (verb === "set" && (given.age ?? given.bytes ?? given.last) === undefined)
      throw new ConfigError("retention set needs --age, --bytes or --last");
  },
  target: selectNode,
});

/**
 * Formats a retention rule as the arguments of `jangada retention set`, so that the user can recreate the
 * rule after it was replaced.
 */
function ruleWords({ filter, age, bytes, last, whenFull }: RetentionRule): string {
  const flags = [
    age && `--age ${age}`,
    bytes && `--bytes ${formatExactBytes(bytes).replace(FEW_BYTES, "$&B")}`,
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
  lines.push(
    `this ${dryRun ? "would remove" : "removes"} ${removesAny(removes) ? lostWords(removes) : "no messages now"}`,
  );
  await report(given, change, lines);
  for (const warning of warnings) noteWarning(warning);
}

function lostWords(removes: Removals): string {
  if (removes.messages === 0) return removalsText(removes);
  return `${removalsText(removes)} (${formatBytes(removes.bytes, "compact")}) of ${counted(removes.topics, "topic")}`;
}

function needsConsent(given: RetentionOptions): boolean {
  return given.yes !== true && given["dry-run"] !== true;
}

async function carryOut(
  given: RetentionOptions,
  change: (options: { readonly dryRun: boolean | undefined }) => Promise<RuleChange>,
): Promise<void> {
  if (needsConsent(given)) {
    const { removes } = await change({ dryRun: true });
    if (removesAny(removes)) await confirmLoss(lostWords(removes));
  }
  await reportChange(given, await change({ dryRun: given["dry-run"] }));
}

function set(base: URL, [filter = ""]: readonly string[], given: RetentionOptions): Promise<void> {
  const { age, bytes, last, "when-full": whenFull } = given;
  return carryOut(given, (how) => clientOf(base).retention.set(filter, { age, bytes, last, whenFull }, how));
}

function remove(base: URL, [filter = ""]: readonly string[], given: RetentionOptions): Promise<void> {
  return carryOut(given, (how) => clientOf(base).retention.delete(filter, how));
}

async function apply(base: URL, _args: readonly string[], given: RetentionOptions): Promise<void> {
  const send = (dryRun: boolean): Promise<Wire.PostponedRemovals> =>
    call(
      base,
      "POST retention/apply",
      { members: "array", unanswered: "array" },
      { query: { dryRun: String(dryRun) } },
    );
  const pending = ({ members }: Wire.PostponedRemovals): string[] =>
    members.map((member) => oneLine(postponedText(`Node ${member.node}`, member)));
  // Removing these messages is all that the command does, so a script needs no `--yes`.
  const asked = needsConsent(given) && hasTerminal() ? pending(await send(true)) : [];
  if (asked.length > 0) await ask([...asked, "Remove them now, for good?"].join("\n"));
  const isDryRun = given["dry-run"] === true;
  const response = await send(isDryRun);
  const lines = isDryRun
    ? pending(response)
    : response.members.map(
        ({ node, messages }) => `node ${node} removes ${counted(messages, "message")} now`,
      );
  await report(given, response, lines.length > 0 ? lines : ["no removal is postponed"]);
  if (response.unanswered.length === 0) return;
  const silent = `node ${oneLine(response.unanswered.join(", "))} did not respond`;
  if (isDryRun) noteWarning(`${silent}, and may postpone a removal too`);
  else throw new ClientFailure("no_answer", `${silent}; run this again when it is back`);
}

const COLUMNS: Readonly<Record<string, (rule: ListedRule) => string | number | null>> = {
  age: ({ age }) => age,
  last: ({ last }) => last,
  budget: ({ bytes }) => bytes && formatBytes(bytes, "compact"),
  "when full": ({ bytes, whenFull }) => bytes && whenFull,
  used: ({ usedBytes }) => formatBytes(usedBytes, "compact"),
  topics: ({ topics }) => topics,
  messages: ({ messages }) => messages,
  reaches: ({ reachMs }) => reachMs && formatSpan(reachMs),
  state: ({ state }) => state,
  filter: ({ filter }) => filter,
};

async function list(base: URL, _args: readonly string[], given: RetentionOptions): Promise<void> {
  const { rules: all, defaults, history } = await clientOf(base).retention.list();
  if (given.json === true) return print(all.map((rule) => `${JSON.stringify(rule)}\n`).join(""));
  const rows = all.map((rule) => Object.values(COLUMNS).map((cellOf) => String(cellOf(rule) ?? "-")));
  const age = defaults.ageMs === null ? "forever" : `for ${formatDurationMs(defaults.ageMs)}`;
  const limits = `topics without a rule keep messages ${age}, and up to ${formatBytes(defaults.bytes, "compact")} together`;
  await print(`${table(Object.keys(COLUMNS), rows)}${limits}\n`);
  if (history !== undefined) await print(`${historyText(history)}\n`);
}

/** Formats each retention limit that applies to a topic, together with where it is configured. */
export function inForceLines(inForce: RetentionInForce): readonly string[] {
  const { age, ageFrom, bytes, last, rule, nodeBytes, refusing } = inForce;
  const from = { topic: "the topic's own retention", rule: "the rule", node: "the node's --retention-age" };
  return [
    `rule: ${rule === null ? "none matches" : ruleWords(rule)}`,
    `age: ${age}, from ${from[ageFrom]}`,
    ...(last === null ? [] : [`last: ${counted(last, "message")}, from ${from.rule}`]),
    ...(bytes === null ? [] : [`payloads: ${formatBytes(bytes, "compact")}, from ${from.topic}`]),
    rule?.bytes
      ? `disk: shares the rule's budget of ${formatBytes(rule.bytes, "compact")}${refusing ? ", which is full and refuses new messages" : ""}`
      : `disk: shares the node's limit of ${formatBytes(nodeBytes, "compact")}`,
  ];
}

async function why(base: URL, [topic = ""]: readonly string[], given: RetentionOptions): Promise<void> {
  const reason = await clientOf(base).retention.why(topic);
  const others = reason.overridden.map((rule) => `less specific, so without effect: ${ruleWords(rule)}`);
  await report(given, reason, [...inForceLines(reason), ...others]);
}
