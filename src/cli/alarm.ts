/**
 * `jangada alarm`: manages the rules that raise an alarm when a topic is silent or its value meets a
 * condition.
 */

import type { Alarm, AlarmRule, Alarms, AlarmTopic } from "../../clients/js/src/administration/alarms.ts";
import { formatSpan, quoted } from "../../common/format.ts";
import { ConfigError } from "../base/errors.ts";
import { printable, toggle } from "../config/kinds.ts";
import { type CliCommand, type Given, jsonOption, repeatable } from "./base/command.ts";
import { counted, note, noteWarning, print, report, table } from "./base/output.ts";
import { verbCommand } from "./base/verbs.ts";
import { clientOf } from "./remote/api.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";

const options = {
  silent: {
    kind: printable("TIME"),
    help: "set: raise an alarm when a topic receives no message for this long, such as 2h",
  },
  when: {
    kind: printable("CONDITION"),
    help: "set: raise an alarm while this condition is true, such as 'temperature > -15' or 'temperature is missing'",
  },
  for: {
    kind: printable("TIME"),
    help: "set: how long --when must be true before the alarm is raised; mute: how long to mute, or 0 to unmute",
  },
  until: {
    kind: printable("CONDITION"),
    help: "set: clear the alarm only when this condition is true, such as 'temperature < -17'",
  },
  where: repeatable(
    printable("CONDITION"),
    "set: evaluate only the messages that meet this condition, such as 'id = 7'; may be repeated",
  ),
  "dry-run": { kind: toggle(), help: "set: change nothing, and show which alarms would be raised now" },
  json: jsonOption,
  ...nodeOptions,
};

type AlarmOptions = Given<typeof options>;

export const alarm: CliCommand = verbCommand({
  name: "alarm",
  usage: "alarm set|ls|rm|mute|forget [ALARM]",
  summary: "manage alarms for silent topics and out-of-range values",
  options,
  verbs: {
    set: {
      takes: ["ALARM", "FILTER"],
      flags: ["silent", "when", "for", "until", "where", "dry-run"],
      run: set,
    },
    ls: { takes: ["[ALARM]"], run: list },
    rm: { takes: ["ALARM"], run: remove },
    mute: { takes: ["ALARM"], flags: ["for"], run: mute },
    forget: { takes: ["ALARM", "TOPIC"], run: forget },
  },
  help: `Subcommands:
  alarm set ALARM FILTER    create or replace a rule that watches each topic matching FILTER
  alarm ls [ALARM]          list the rules, and the topics with an alarm or an unreadable value
  alarm rm ALARM            remove a rule, and clear its alarms
  alarm mute ALARM          suppress new alarms for the duration given by --for
  alarm forget ALARM TOPIC  stop watching a topic until its next message

Raising or clearing an alarm publishes one message to $alarms/ALARM/TOPIC. Subscribe with
jangada sub '$alarms/#', or forward them to a webhook (see jangada consumer add --help).

  jangada alarm set quiet 'zigbee2mqtt/+' --silent 2h
  jangada alarm set freezer 'shops/+/freezer' --when 'temperature > -15' --for 10m
  jangada alarm set probe 'shops/+/freezer' --when 'temperature is missing' --for 30m`,
  advice: [
    [["if", "above", "below", "threshold"], "did you mean --when, as in --when 'temperature > 8'?"],
    [
      ["missing", "field", "unreadable"],
      "did you mean --when, as in --when 'temperature is missing' --for 30m?",
    ],
    [["timeout", "absent", "quiet"], "did you mean --silent?"],
    [
      ["to", "notify", "webhook"],
      "a webhook carries alarms on: jangada consumer add NAME '$alarms/#' --preset ntfy --to URL",
    ],
  ],
  check(verb, _args, given) {
    if (verb === "set" && (given.silent ?? given.when) === undefined)
      throw new ConfigError("alarm set needs --silent or --when");
    if (
      [given.when, given.until].some(
        (condition) => condition !== undefined && !/[<=>]|missing/.test(condition),
      )
    )
      throw new ConfigError(
        "a condition needs a comparison, in quotes so that the shell leaves it alone: --when 'temperature > -15'",
      );
    if (verb === "mute" && given.for === undefined)
      throw new ConfigError("alarm mute needs --for, such as --for 8h");
  },
  target: async (given) => clientOf(await selectNode(given)).alarms,
});

/**
 * Formats an alarm rule as the arguments of `jangada alarm set NAME`, so that the user can recreate the rule
 * after it was replaced.
 */
function ruleWords({ filter, silent, when, for: lasting, until, where }: AlarmRule): string {
  const flags = [
    ["silent", silent],
    ["when", when],
    ["for", lasting],
    ["until", until],
    ...where.map((one) => ["where", one]),
  ];
  return [
    quoted(filter),
    ...flags.flatMap(([flag, value]) => (value ? [`--${flag} ${quoted(value)}`] : [])),
  ].join(" ");
}

async function set(
  alarms: Alarms,
  [name = "", filter = ""]: readonly string[],
  given: AlarmOptions,
): Promise<void> {
  const { silent, when, for: lasting, until, where, "dry-run": dryRun } = given;
  const change = await alarms.set(name, { filter, silent, when, for: lasting, until, where }, { dryRun });
  const { rule, previous, topics, raised, waiting, raisedTopics, warnings } = change;
  const words = ruleWords(rule);
  const before = previous && ruleWords(previous);
  const soon = waiting > 0 ? `, and ${waiting} will be if the condition lasts` : "";
  await report(given, change, [
    `${dryRun ? "dry run: would set" : "set"} ${name} ${words}`,
    ...(before === null || before === words ? [] : [`in place of ${before}`]),
    `${counted(topics, "topic")} watched; ${raised} ${dryRun ? "would be raised" : "raised"} now${soon}`,
    ...raisedTopics.map((topic) => ["raised", topic]),
    ...(raised > raisedTopics.length ? [`and ${raised - raisedTopics.length} more`] : []),
  ]);
  for (const warning of warnings) noteWarning(warning);
}

const ruleRow = (rule: Alarm): string[] => [
  rule.name,
  ...[rule.watched, rule.raised, rule.unreadable].map(String),
  rule.mutedUntil === null ? "-" : formatSpan(rule.mutedUntil - Date.now()),
  ruleWords(rule),
];

function topicRow(rule: Alarm, { topic, state, since, value, unreadable }: AlarmTopic): string[] {
  const states = [...(state === "normal" ? [] : [state]), ...(unreadable ? ["unreadable"] : [])];
  return [
    rule.name,
    states.join(", "),
    since === null ? "-" : formatSpan(Math.max(0, Date.now() - since)),
    String(value ?? "-"),
    topic,
  ];
}

const ALL_TOPICS = 100_000;

async function list(alarms: Alarms, [name]: readonly string[], given: AlarmOptions): Promise<void> {
  const rules = name === undefined ? await alarms.list() : [await alarms.get(name, { limit: ALL_TOPICS })];
  if (given.json === true) return print(rules.map((rule) => `${JSON.stringify(rule)}\n`).join(""));
  if (rules.length === 0) return print("there are no alarm rules\n");
  const rows = rules.flatMap((rule) => rule.topics.map((topic) => topicRow(rule, topic)));
  await print(table(["name", "watched", "raised", "unreadable", "muted", "rule"], rules.map(ruleRow)));
  await print(table(["name", "state", "for", "value", "topic"], rows));
  for (const rule of rules) {
    if (!rule.complete)
      note(`warning: setting ${rule.name} has not finished; if it was interrupted, set it again`);
    if (name === undefined && rule.topics.length < Math.max(rule.raised + rule.waiting, rule.unreadable))
      note(`for all topics of ${rule.name}: jangada alarm ls ${rule.name}`);
  }
}

async function remove(alarms: Alarms, [name = ""]: readonly string[], given: AlarmOptions): Promise<void> {
  // Fetch the rule before deleting it, so that the output shows how to restore it. Ignore errors here,
  // because the deletion reports them.
  const rule = await alarms.get(name, { limit: 0 }).catch(() => null);
  await alarms.delete(name);
  await report(given, rule ?? { name }, [`removed ${name} ${rule === null ? "" : ruleWords(rule)}`]);
}

async function mute(alarms: Alarms, [name = ""]: readonly string[], given: AlarmOptions): Promise<void> {
  const rule = await alarms.mute(name, given.for ?? "");
  const until = rule.mutedUntil && new Date(rule.mutedUntil).toISOString();
  await report(given, rule, [until ? `${name} is muted until ${until}` : `${name} is not muted`]);
}

async function forget(
  alarms: Alarms,
  [name = "", topic = ""]: readonly string[],
  given: AlarmOptions,
): Promise<void> {
  await alarms.forget(name, topic);
  await report(given, { name, topic }, [`${name} has forgotten ${topic}, until its next message`]);
}
