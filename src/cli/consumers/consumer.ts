/**
 * `jangada consumer`: manages consumers, which deliver messages to pulling workers, webhooks or remote
 * brokers.
 */

import type { Consumer } from "../../../clients/js/src/administration/consumer-types.ts";
import { CONSUMER } from "../../../clients/js/src/administration/consumers.ts";
import { shaped } from "../../../clients/js/src/base/shape.ts";
import { consumerPath } from "../../../clients/js/src/jobs/pulling.ts";
import { json } from "../../../clients/js/src/requests/managing.ts";
import { ConfigError } from "../../base/errors.ts";
import { textOf } from "../../base/runtime/http-request.ts";
import type { FlagHints } from "../../config/flags.ts";
import { oneOf, text, time, toggle } from "../../config/kinds.ts";
import { type CliCommand, flagsOf, type Given, jsonOption, repeatable } from "../base/command.ts";
import { formatFields } from "../base/describe.ts";
import { ClientFailure } from "../base/failure.ts";
import { note, print, report } from "../base/output.ts";
import { looksShellExpanded, QUOTING_HINT } from "../base/quoting-hint.ts";
import { type Verb, verbCommand } from "../base/verbs.ts";
import { call, clientOf, rowsOf } from "../remote/api.ts";
import { confirmRemovals, countRemovals } from "../remote/confirmation.ts";
import { jsonOf, open, withRetryAfter } from "../remote/http.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { BRIDGE_FLAG_FIELDS, isBridgeAddress } from "./bridge-flags.ts";
import { awaitLink, bridgeColumns, hasBridgeLink, noteLink, shownBridge } from "./bridge-state.ts";
import { headerSettings, headersOf } from "./headers.ts";
import { discard, listJobs, redrive, showJob } from "./jobs.ts";
import { consumerBodyOf, settings } from "./settings.ts";

/** Maps each name that `--unset` accepts to the consumer field that it clears. */
const REMOVABLE = {
  to: "to",
  preset: "preset",
  publisher: "publisher",
  as: "as",
  worker: "workers",
  header: "headers",
  "max-rate": "maxRate",
  "max-attempts": "maxAttempts",
  backoff: "backoffSeconds",
  "give-up": "giveUpSeconds",
  filters: "filters",
  ...BRIDGE_FLAG_FIELDS,
} as const;
type Removable = keyof typeof REMOVABLE;

const options = {
  from: {
    kind: text("earliest|latest|ID|TIME"),
    help: "add: start with the oldest stored message (earliest), with new messages (latest), after this event id, or at this time, such as 1d (ago) or 2030-01-31T18:00:00Z (default: latest)",
  },
  ...settings,
  unset: repeatable(
    { ...oneOf(Object.keys(REMOVABLE) as Removable[]), placeholder: "FLAG" },
    "set: remove a setting, named like its flag: to (workers then pull), preset, publisher, as, worker, header, max-rate, max-attempts, backoff, give-up, or a flag of a bridge; filters removes a bridge's outgoing filters",
  ),
  grace: {
    kind: time(),
    help: "rotate: how long webhook requests are also signed with the old secret; 0 revokes it immediately (default: 1d)",
  },
  all: { kind: toggle(), help: "discard: all dead letters, instead of the jobs with the given ids" },
  yes: {
    kind: toggle(),
    help: "add, set, seek, rm: do not ask before skipping waiting messages",
  },
  json: jsonOption,
  ...nodeOptions,
};

type ConsumerOptions = Given<typeof options>;
type Run = Verb<ConsumerOptions>["run"];

const ADVICE: FlagHints = [
  [["t", "topic", "filter", "filters"], "the filters are arguments: jangada consumer add jobs 'jobs/#'"],
  [["webhook", "endpoint", "push"], "did you mean --to?"],
  [["max-deliver", "retries"], "did you mean --max-attempts?"],
  [["remote-password"], "other accounts can see a command line: use --remote-password-file FILE"],
  [["remote-username"], "did you mean --remote-user?"],
  [
    ["out"],
    "the filters that go out are arguments: jangada consumer add cloud 'sensors/#' --to mqtts://HOST",
  ],
  [
    ["insecure"],
    "--remote-ca FILE trusts a broker's private CA, and --no-verify-hostname accepts another name",
  ],
  [["exec"], "a worker is started with jangada sub --consumer NAME --exec COMMAND"],
];

const USAGE = `A consumer delivers each message that matches its filters to one worker, and retries it until it is
acknowledged. Start a worker with jangada sub --consumer CONSUMER --exec COMMAND.

With an HTTP address in --to, the cluster pushes the messages to that webhook. The secret that signs
the requests is printed only once, when it is created. With an MQTT address in --to, the consumer is
a bridge: it sends the topics that match its filters to that broker, and receives those that match
--in.

With --preset, a webhook sends notifications to ntfy, Slack, Discord or Telegram.

With '$schema' in place of CONSUMER, dead, job, redrive and discard handle the dead letters of
publishes that could not be stored.

Subcommands:
  consumer add CONSUMER FILTER...             create a consumer; if it exists, replace its settings
                                              and keep its position, --as user and workers
  consumer set CONSUMER [FILTER...]           change the given settings and keep the others
  consumer ls                                 list the consumers
  consumer show CONSUMER                      show its settings and its progress
  consumer pause|resume CONSUMER              pause or resume delivery; messages are kept meanwhile
  consumer seek CONSUMER POSITION             replay or skip messages; POSITION is earliest, latest,
                                              an event id, or a time such as 1d (ago)
  consumer failing CONSUMER                   list the jobs that have failed and will be retried
  consumer dead CONSUMER                      list its dead letters
  consumer job CONSUMER ID                    show a failing job or a dead letter, with its message
  consumer redrive CONSUMER [ID...]           redeliver these jobs now, or all dead letters
  consumer discard CONSUMER ID...|--all       permanently discard these jobs, or all dead letters
  consumer test CONSUMER [--to URL]           send a test message to a webhook, and save nothing
  consumer rotate CONSUMER [--grace TIME]     create a new webhook signing secret
  consumer rm CONSUMER                        remove it`;

export const consumer: CliCommand = verbCommand({
  name: "consumer",
  usage: "consumer add|ls|show|rm|... [CONSUMER]",
  summary: "manage consumers: work queues, webhooks and MQTT bridges",
  options,
  verbs: {
    add: { takes: ["CONSUMER", "[FILTER...]"], flags: [...flagsOf(settings), "from", "yes"], run: add },
    set: { takes: ["CONSUMER", "[FILTER...]"], flags: [...flagsOf(settings), "unset", "yes"], run: set },
    ls: { takes: [], run: list },
    show: { takes: ["CONSUMER"], run: show },
    pause: { takes: ["CONSUMER"], run: pausing(true) },
    resume: { takes: ["CONSUMER"], run: pausing(false) },
    seek: { takes: ["CONSUMER", "earliest|latest|ID|TIME"], flags: ["yes"], run: seek },
    failing: { takes: ["CONSUMER"], run: listJobs("failing") },
    dead: { takes: ["CONSUMER"], run: listJobs("dead") },
    job: { takes: ["CONSUMER", "ID"], run: showJob },
    redrive: { takes: ["CONSUMER", "[ID...]"], run: redrive },
    discard: { takes: ["CONSUMER", "[ID...]"], flags: ["all"], run: discard },
    test: {
      takes: ["CONSUMER"],
      flags: ["to", "preset", "chat", "body", "publisher", ...flagsOf(headerSettings)],
      run: test,
    },
    rotate: { takes: ["CONSUMER"], flags: ["grace"], run: rotate },
    rm: { takes: ["CONSUMER"], flags: ["yes"], run: remove },
  },
  help: USAGE,
  advice: ADVICE,
  check(verb, args, given) {
    if (verb === "add" && given.preset === undefined && given.to?.some((to) => !to.includes("://")))
      throw new ConfigError(`flag --to: without --preset, it must be ${settings.to.kind.expected}`);
    if (verb === "add" && args.length === 1 && !isBridgeAddress(given.to?.[0]))
      throw new ConfigError("consumer add needs CONSUMER FILTER...");
  },
  target: selectNode,
});

/**
 * Prints the result of a change to a consumer. Without `--json`, a new webhook secret is the only text on
 * standard output, so that a script can capture it.
 */
async function reportChange(given: ConsumerOptions, response: Consumer, line: string): Promise<void> {
  const { secret } = response;
  if (typeof secret === "string" && given.json !== true)
    note(`${line}. Give this secret to the receiver; it is not shown again`);
  await report(given, response, [typeof secret === "string" ? secret : line]);
}

/**
 * Prints the result of `consumer add` or `set`. For a bridge, also waits for the connection attempt, so that
 * a wrong address or password is reported immediately.
 */
async function reportSettings(
  base: URL,
  given: ConsumerOptions,
  response: Consumer,
  line: string,
): Promise<void> {
  // A notification service does not verify signatures, so its secret is not printed.
  if (response.preset) return report(given, response, [line]);
  if (!hasBridgeLink(response)) return reportChange(given, response, line);
  if (given.json !== true) await print(`${line}\n`);
  const bridge = await awaitLink(base, response);
  if (given.json === true) await report(given, bridge, []);
  await noteLink(bridge, given.json === true);
}

async function add(
  base: URL,
  [name = "", ...filters]: readonly string[],
  given: ConsumerOptions,
): Promise<void> {
  if (filters.some(looksShellExpanded)) note(`warning: ${QUOTING_HINT}`);
  const put = { filters, from: given.from, ...(await consumerBodyOf(given)) };
  await confirmRemovals(given, () => countRemovals(base, { consumer: name, put }));
  const content = json(put);
  // Use the low-level `open`, because only the HTTP status says whether the consumer was created or replaced.
  const { head, body } = await withRetryAfter(() =>
    open(base, { method: "PUT", path: consumerPath(name), ...content }),
  );
  const response = shaped<Consumer>(jsonOf(await textOf(body)), CONSUMER);
  const isNew = head.statusCode === 201;
  if (!isNew && given.from !== undefined)
    note(`${name} exists and keeps its place, whatever --from says; jangada consumer seek moves it`);
  await reportSettings(base, given, response, isNew ? `added ${name}` : `replaced the settings of ${name}`);
}

async function set(
  base: URL,
  [name = "", ...filters]: readonly string[],
  given: ConsumerOptions,
): Promise<void> {
  const change: Record<string, unknown> = {
    ...(await consumerBodyOf(given)),
    ...(filters.length > 0 && { filters }),
  };
  for (const flag of new Set(given.unset)) {
    const field = REMOVABLE[flag];
    if (change[field] !== undefined)
      throw new ConfigError(`flag --unset: not together with ${flag === "filters" ? flag : `--${flag}`}`);
    change[field] = flag === "filters" ? [] : null;
  }
  if (Object.values(change).every((value) => value === undefined))
    throw new ConfigError("consumer set needs filters or a flag to change, such as --max-attempts 10");
  await confirmRemovals(given, () => countRemovals(base, { consumer: name, patch: change }));
  await reportSettings(base, given, await clientOf(base).consumers.change(name, change), `changed ${name}`);
}

async function list(base: URL, _args: readonly string[], given: ConsumerOptions): Promise<void> {
  for await (const row of rowsOf<Consumer>(base, { path: "consumers" }, CONSUMER)) {
    const { name, state, filters, to, lag, withheld, open: opened, dead } = row;
    const counts = [`lag ${lag}`, `open ${opened}`, `dead ${dead}`];
    const way = hasBridgeLink(row)
      ? bridgeColumns(row)
      : [typeof to === "string" ? `pushed to ${to}` : "pulled"];
    await report(given, row, [
      [name, state, ...counts, filters.join(" "), ...way, ...(withheld ? [`withheld ${withheld}`] : [])],
    ]);
  }
}

async function show(base: URL, [name = ""]: readonly string[], given: ConsumerOptions): Promise<void> {
  const response = await clientOf(base).consumers.get(name);
  await report(given, response, formatFields(hasBridgeLink(response) ? shownBridge(response) : response));
}

function pausing(paused: boolean): Run {
  return async (base, [name = ""], given) => {
    const response = await clientOf(base).consumers.change(name, { paused });
    await report(given, response, [`${paused ? "paused" : "resumed"} ${name}`]);
  };
}

async function seek(
  base: URL,
  [name = "", place = ""]: readonly string[],
  given: ConsumerOptions,
): Promise<void> {
  const patch = { seek: place };
  await confirmRemovals(given, () => countRemovals(base, { consumer: name, patch }));
  const response = await clientOf(base).consumers.change(name, patch);
  await report(given, response, [`moved ${name} to ${place}`]);
}

async function test(base: URL, [name = ""]: readonly string[], given: ConsumerOptions): Promise<void> {
  const { to: [to, ...others] = [], preset, chat, body, publisher } = given;
  if (others.length > 0) throw new ConfigError("flag --to: consumer test takes one address");
  const headers = await headersOf(given);
  const result = await clientOf(base).consumers.test(name, { to, preset, chat, body, headers, publisher });
  await report(given, result, result.delivered ? ["the test message was accepted"] : []);
  if (!result.delivered)
    throw new ClientFailure("not_delivered", `the test message was not delivered: ${result.error}`);
}

async function rotate(base: URL, [name = ""]: readonly string[], given: ConsumerOptions): Promise<void> {
  const body = { graceSeconds: given.grace };
  const response = await call<Consumer>(base, `POST ${consumerPath(name, "/rotate")}`, CONSUMER, { body });
  await reportChange(given, response, `rotated the secret of ${name}`);
}

async function remove(base: URL, [name = ""]: readonly string[], given: ConsumerOptions): Promise<void> {
  await confirmRemovals(given, () => countRemovals(base, { consumer: name }));
  await clientOf(base).consumers.delete(name);
  await report(given, { name }, [`removed ${name}`]);
}
