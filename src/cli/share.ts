/** `jangada share`: manages MQTT shared subscriptions, which are also called groups, and their failed messages. */

import { GROUP, type Group, groupRoute } from "../../clients/js/src/administration/shares.ts";
import { shaped } from "../../clients/js/src/base/shape.ts";
import { json } from "../../clients/js/src/requests/managing.ts";
import type * as Wire from "../../clients/js/src/wire.ts";
import { quoted } from "../../common/format.ts";
import { formatDurationMs } from "../../common/units.ts";
import { ConfigError } from "../base/errors.ts";
import { limits } from "../base/limits/limits.ts";
import { textOf } from "../base/runtime/http-request.ts";
import { dropCauseTexts, endCauseText } from "../base/texts/shared-subscriptions.ts";
import { count, oneOf, orWord, printable, seconds, text, toggle } from "../config/kinds.ts";
import { type CliCommand, type Given, jsonOption, repeatable } from "./base/command.ts";
import { formatFields, timeText } from "./base/describe.ts";
import { counted, note, noteWarning, report } from "./base/output.ts";
import { verbCommand } from "./base/verbs.ts";
import { jobVerbs } from "./consumers/jobs.ts";
import { clientOf } from "./remote/api.ts";
import { confirmRemovals, countRemovals } from "./remote/confirmation.ts";
import { jsonOf, open, withRetryAfter } from "./remote/http.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";

const options = {
  order: {
    kind: oneOf(["topic", "none"]),
    help: "set: with topic, each topic's messages go to one worker, in order; with none, the workers take turns",
  },
  levels: {
    kind: count(1, limits.topicLevelsMax),
    help: "set: keep topics in order together if their first N levels are equal; implies --order topic",
  },
  from: {
    kind: text("earliest|latest|ID|TIME"),
    help: "add: start with the oldest stored message (earliest), with new messages (latest), after this event id, or at this time, such as 1d (ago) or 2030-01-31T18:00:00Z (default: latest)",
  },
  worker: repeatable(
    printable("USER|@GROUP"),
    "add, set: allow only this user or user group to be a worker, besides administrators; may be repeated (default: everyone who may read the filter)",
  ),
  timeout: {
    kind: orWord(seconds(limits.sharedTimeoutSecondsMax), "none", 0),
    help: "add, set: disconnect a worker that holds messages and acknowledges none for this long, if another is idle (default: 30m)",
  },
  unset: {
    kind: { ...oneOf(["worker"]), placeholder: "FLAG" },
    help: "set: with worker, let everyone who may read the filter be a worker again",
  },
  all: { kind: toggle(), help: "discard: all dead letters, instead of the messages with the given ids" },
  yes: {
    kind: toggle(),
    help: "seek, rm: do not ask before skipping waiting messages",
  },
  json: jsonOption,
  ...nodeOptions,
};

type ShareOptions = Given<typeof options>;

const jobs = jobVerbs("share", groupRoute);

export const share: CliCommand = verbCommand({
  name: "share",
  usage: "share add|ls|show|rm|... [GROUP]",
  summary: "manage MQTT shared subscriptions: their order, backlog and dead letters",
  options,
  verbs: {
    add: { takes: ["GROUP"], flags: ["from", "worker", "timeout"], run: add },
    set: { takes: ["NAME|GROUP"], flags: ["order", "levels", "worker", "timeout", "unset"], run: set },
    ls: { takes: [], run: list },
    show: { takes: ["GROUP"], run: show },
    seek: { takes: ["GROUP", "earliest|latest|ID|TIME"], flags: ["yes"], run: seek },
    failing: { takes: ["GROUP"], run: jobs.listJobs("failing") },
    dead: { takes: ["GROUP"], run: jobs.listJobs("dead") },
    job: { takes: ["GROUP", "ID"], run: jobs.showJob },
    redrive: { takes: ["GROUP", "[ID...]"], run: jobs.redrive },
    discard: { takes: ["GROUP", "[ID...]"], flags: ["all"], run: jobs.discard },
    rm: { takes: ["GROUP"], flags: ["yes"], run: remove },
  },
  help: `A GROUP is a shared subscription, written in single quotes: '$share/NAME/FILTER'. It begins with its
first worker and ends with its last. After add, seek or set GROUP, it lasts until it is removed.

Subcommands:
  share add GROUP                   create a group that collects messages even without workers; if
                                    it exists, keep its backlog, and the settings not given
  share set NAME --order ORDER      set the order of all groups $share/NAME/..., even future ones
  share set GROUP --worker USER     name the users that may be its workers
  share set GROUP --timeout TIME    set how long a worker may hang before it loses its messages
  share ls                          list the groups with their order, workers, backlog and drops
  share show GROUP                  show a group's settings and state
  share seek GROUP POSITION         replay or skip messages; POSITION is earliest, latest, an event
                                    id, or a time such as 1d (ago)
  share failing GROUP               list the messages at which workers keep disconnecting
  share dead GROUP                  list its dead letters
  share job GROUP ID                show a failing message or a dead letter
  share redrive GROUP [ID...]       redeliver these messages now, or all dead letters
  share discard GROUP ID...|--all   permanently discard these messages, or all dead letters
  share rm GROUP                    end it once it has no workers, or forget one that has ended

Workers should subscribe with QoS 1. This keeps all topics devices/ID/... of a device in order:

  jangada share set ingest --order topic --levels 2`,
  advice: [
    [["ordered", "sticky", "strategy"], "did you mean --order topic?"],
    [
      ["t", "topic", "filter"],
      "the filter is part of the group: jangada share add '$share/ingest/devices/#'",
    ],
  ],
  check(verb, _args, { order, levels, worker, timeout, unset }) {
    if (verb === "set" && (order ?? levels ?? worker ?? timeout ?? unset) === undefined)
      throw new ConfigError("share set needs --order topic, --order none, --worker USER or --timeout TIME");
    if (order === "none" && levels !== undefined)
      throw new ConfigError("flag --levels: only with --order topic");
    if (worker !== undefined && unset !== undefined)
      throw new ConfigError("flag --unset: not together with --worker");
  },
  target: selectNode,
});

function orderText({ order, levels }: Wire.ShareSettings): string {
  if (order === "none") return "unordered";
  return levels === null ? "ordered by topic" : `ordered by the first ${counted(levels, "level")}`;
}

function backlogText({ backlog, backlogExact }: Wire.ShareGroup): string {
  return `backlog ${backlogExact === false ? "about " : ""}${backlog}`;
}

function namedWorkersText({ namedWorkers }: Group): string {
  return namedWorkers.length === 0
    ? "everyone who may read its filter may be a worker"
    : `only ${namedWorkers.join(", ")} and administrators may be its workers`;
}

function timeoutText({ timeoutSeconds }: Group): string {
  return timeoutSeconds === null ? "no timeout" : `timeout ${formatDurationMs(1_000 * timeoutSeconds)}`;
}

/** Returns the value of `--timeout` for a request, in which `null` stands for none. */
function timeoutOf({ timeout }: ShareOptions): number | null | undefined {
  return timeout === 0 ? null : timeout;
}

/** Prints the result of a command that also makes a group permanent. */
function reportChange(given: ShareOptions, group: Group, line: string): Promise<void> {
  const lasting = `it lasts even without workers, until you run: jangada share rm ${quoted(group.name)}`;
  return report(given, group, [line, lasting]);
}

async function add(base: URL, [name = ""]: readonly string[], given: ShareOptions): Promise<void> {
  const settings = { from: given.from, workers: given.worker, timeoutSeconds: timeoutOf(given) };
  const request = { ...groupRoute(name, ""), ...json(settings) };
  // Use the low-level `open`, because only the HTTP status says whether the group was created.
  const { head, body } = await withRetryAfter(() => open(base, { method: "PUT", ...request }));
  const group = shaped<Group>(jsonOf(await textOf(body)), GROUP);
  const isNew = head.statusCode === 201;
  if (!isNew && given.from !== undefined)
    note(`${name} exists and keeps its place, whatever --from says; jangada share seek moves it`);
  await reportChange(
    given,
    group,
    `${isNew ? "added" : "kept"} ${name}, ${backlogText(group)}; ${namedWorkersText(group)}`,
  );
}

async function set(base: URL, [name = ""]: readonly string[], given: ShareOptions): Promise<void> {
  const { shares } = clientOf(base);
  const { order, levels, worker, timeout, unset } = given;
  if ((worker ?? timeout ?? unset) !== undefined) {
    const workers = unset === undefined ? worker : null;
    const group = await shares.change(name, { workers, timeoutSeconds: timeoutOf(given) });
    const changes = [
      workers !== undefined && namedWorkersText(group),
      timeout !== undefined && timeoutText(group),
    ];
    await reportChange(given, group, `changed ${name}: ${changes.filter(Boolean).join("; ")}`);
  }
  if ((order ?? levels) === undefined) return;
  const change = await shares.set(name, { order: order ?? "topic", levels });
  const [now, before] = [orderText(change), orderText(change.previous)];
  await report(given, change, [
    `$share/${change.name}/... is ${now === before ? `still ${now}` : `now ${now} (it was ${before})`}`,
  ]);
  for (const warning of change.warnings) noteWarning(warning);
}

async function show(base: URL, [name = ""]: readonly string[], given: ShareOptions): Promise<void> {
  const group = await clientOf(base).shares.get(name);
  await report(given, group, formatFields(group));
}

async function seek(
  base: URL,
  [name = "", place = ""]: readonly string[],
  given: ShareOptions,
): Promise<void> {
  await confirmRemovals(given, () => countRemovals(base, { group: name, seek: place }));
  const group = await clientOf(base).shares.change(name, { seek: place });
  await reportChange(given, group, `moved ${name} to ${place}, ${backlogText(group)}`);
}

async function remove(base: URL, [name = ""]: readonly string[], given: ShareOptions): Promise<void> {
  await confirmRemovals(given, () => countRemovals(base, { group: name }));
  const group = await clientOf(base).shares.delete(name);
  await report(given, { name, group }, [removalText(name, group)]);
}

function removalText(name: string, left: Group | null): string {
  if (left === null) return `removed ${name}`;
  if (left.ended !== null)
    return `ended ${name}; it stays listed with ${dropsText(left.drops)} and ${counted(left.dead, "dead letter")}, until you remove it again`;
  return `${name} still has ${counted(left.connected + left.offline, "worker")}, and ends with the last one; stop them, and remove their sessions with jangada sessions rm`;
}

function dropsText(drops: Wire.ShareDrops): string {
  const causes = dropCauseTexts(drops);
  return `${drops.total} dropped${causes.length > 0 ? ` (${causes.join(", ")})` : ""}`;
}

/** Returns the columns for what only some groups have. */
function extraColumns(group: Wire.ShareGroup): string[] {
  const { withheld, restricted, unauthorized, failing, dead, namedWorkers = [], permanent, ended } = group;
  return [
    withheld > 0 && `${withheld} waiting for a permission`,
    restricted > 0 && `${counted(restricted, "worker")} may read only some topics`,
    unauthorized > 0 && `${counted(unauthorized, "worker")} may read no topic`,
    failing > 0 && `${failing} failing`,
    dead > 0 && counted(dead, "dead letter"),
    namedWorkers.length > 0 && `only for ${namedWorkers.join(", ")}`,
    permanent && "permanent",
    ended && `ended ${timeText(ended.at)}, because ${endCauseText(ended.reason)}`,
  ].filter((column) => typeof column === "string");
}

function linesOf(row: Wire.Share): string[][] {
  const { name, groups, unlistedGroups } = row;
  const lines = groups.map((group) => [
    `$share/${name}/${group.filter}`,
    orderText(row),
    `${counted(group.connected, "worker")}${group.offline > 0 ? `, and ${group.offline} offline` : ""}`,
    backlogText(group),
    `${group.inFlight} in flight`,
    dropsText(group.drops),
    ...extraColumns(group),
  ]);
  if (lines.length > 0 && unlistedGroups === 0) return lines;
  const rest = unlistedGroups > 0 ? `${counted(unlistedGroups, "group")} not shown` : "no subscribers";
  return [...lines, [`$share/${name}/...`, orderText(row), rest]];
}

async function list(base: URL, _args: readonly string[], given: ShareOptions): Promise<void> {
  for await (const row of clientOf(base).shares.list()) {
    await report(given, row, linesOf(row));
    for (const warning of row.warnings) noteWarning(warning);
  }
}
