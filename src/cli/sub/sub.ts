/** `jangada sub`: prints messages as payloads or records, across disconnections and restarts. */

import { parseTicket } from "../../../clients/js/src/authentication/tickets.ts";
import { ConfigError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { FlagHints } from "../../config/flags.ts";
import { count, printable, text, toggle, topicFilters } from "../../config/kinds.ts";
import {
  type CliCommand,
  type Given,
  optionsHelp,
  readArguments,
  refuseTogether,
  requireWith,
} from "../base/command.ts";
import { endWithin, note, oneLine, print } from "../base/output.ts";
import { looksShellExpanded, QUOTING_HINT } from "../base/quoting-hint.ts";
import { actAs } from "../remote/credentials.ts";
import { nodeUrl } from "../remote/http.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { chooseTls } from "../tls/client-tls.ts";
import { Worker } from "./exec-jobs.ts";
import { checkSyntax, environmentOf, JobCommand } from "./job-command.ts";
import { JobReplies } from "./job-replies.ts";
import { presenceFlags } from "./presence-flags.ts";
import { printJobs } from "./print-jobs.ts";
import { followStream, type StreamRoute, type SubscriptionHandlers, streamRoute } from "./stream.ts";
import { type LineOf, lettersHelp, linesAs } from "./sub-lines.ts";

/**
 * The largest value of `--concurrency`, the number of jobs that `jangada sub --exec` processes in parallel.
 * It is limited because each parallel job needs its own HTTP connection to the node.
 */
const CONCURRENCY_MAX = 1_000;

const options = {
  from: {
    kind: text("earliest|ID"),
    help: "start with the oldest stored message, or after this event id (default: only new messages)",
  },
  last: { kind: count(0, limits.lastMax), help: "start with the last N messages" },
  since: {
    kind: printable("TIME"),
    help: "start with the messages since this time, such as 10m (ago) or 2030-01-31T18:00:00Z",
  },
  retained: { kind: toggle(), help: "start with the retained messages" },
  latest: {
    kind: printable("INTERVAL"),
    help: "print only the newest message of each changed topic, at most once per interval, such as 1s",
  },
  "until-end": { kind: toggle(), help: "exit after a message that was published with pub --end" },
  ...presenceFlags,
  ticket: {
    kind: text("URL"),
    help: "open this URL from jangada ticket; it needs no filters or credentials",
  },
  format: {
    kind: text("payload|json|TEXT"),
    help: "how to print a message: payload prints its bytes and a line feed, json prints one JSON record per line, and any other text is a template with the placeholders below",
  },
  count: { kind: count(1, Number.MAX_SAFE_INTEGER), help: "exit after N messages" },
  consumer: {
    kind: text("CONSUMER"),
    help: "process this consumer's messages, instead of subscribing to filters",
  },
  exec: {
    kind: text("COMMAND"),
    help: "with --consumer, run this shell command for each message",
  },
  concurrency: {
    kind: count(1, CONCURRENCY_MAX),
    help: "with --exec, how many commands may run at a time (default: 1)",
  },
  respond: { kind: toggle(), help: "with --exec, publish the command's output as the reply to a request" },
  "reply-topics": {
    kind: topicFilters(),
    help: "with --respond, the response topics that requests may use besides $reply/ and _response/",
  },
  "pass-login": {
    kind: toggle(),
    help: "with --exec, pass the credentials in JANGADA_PASSWORD and JANGADA_TOKEN, and the other JANGADA_ variables, to the command",
  },
  ...nodeOptions,
};

type SubOptions = Given<typeof options>;

const ADVICE: FlagHints = [
  [["t", "topic", "filter"], "the topic is an argument: jangada sub 'room/#'"],
  [["v", "verbose"], "--format '%t %p' shows the topics"],
  [["from-beginning", "all", "earliest"], "did you mean --from earliest?"],
  [["until", "end"], "did you mean --until-end?"],
  [["before"], "jangada history prints a range that ends in the past"],
  [["n", "tail"], "did you mean --last?"],
  [["json"], "did you mean --format json?"],
  [["q", "qos"], "sub needs no QoS: it resumes where it stopped after a lost connection"],
];

/** Matches a `--from` value that is a keyword. An event id never matches, because it starts with a digit. */
const WORD = /^[a-z]+$/i;

/**
 * After SIGINT or SIGTERM, how long `jangada sub` waits for its remaining output to be read before it exits.
 */
const STOP_MS_MAX = 3_000;

export const sub: CliCommand = {
  name: "sub",
  usage: "sub FILTER... [flags]",
  summary: "print messages as they are published",
  options,
  takes: ["FILTER..."],
  details:
    () => `FILTER is a topic name, in which + stands for one level and # for all remaining levels. The filter
'$SYS/#', in single quotes, gives the node's statistics.

If the connection breaks, the command reconnects and continues where it stopped. It reports broken
connections and missed messages on standard error. It exits on Ctrl-C, with --count or --until-end,
or when the topic is deleted.

On a terminal, a message that has an event name begins with [NAME]. A program gets the name with
--format json, or with %e in --format.

With --consumer, the command is a worker, and acknowledges each message once it is printed. With
--exec, it runs a command for each message instead: exit code 0 acknowledges the message, and any
other causes a retry. That command gets the payload on standard input, and the variables
JANGADA_TOPIC, JANGADA_ID and JANGADA_ATTEMPT, and TRACEPARENT if the message is part of a trace.

${optionsHelp(options)}

${lettersHelp()}`,
  async run(argv) {
    const { options: given, positionals: filters } = readArguments(argv, options, ADVICE);
    checkCombination(given);
    if (given.consumer !== undefined) return await consume(given.consumer, filters, given);
    checkFilters(filters, given);
    if (WORD.test(given.from ?? "") && given.from !== "earliest")
      throw new ConfigError(
        "flag --from: earliest, or the id of an event; without it, what is published from now on",
      );
    if (process.stderr.isTTY && filters.some(looksShellExpanded)) note(QUOTING_HINT);
    const ended = new AbortController();
    const stop = (): void => {
      ended.abort();
      endWithin(STOP_MS_MAX);
    };
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, stop);
    const sys = filters.filter((filter) => filter.startsWith("$SYS/"));
    const stored = filters.filter((filter) => !sys.includes(filter));
    // Show topic names for `$SYS` on a terminal, because the payloads alone are unlabelled numbers.
    const defaultFormat = process.stdout.isTTY && sys.length > 0 ? "%t %p" : "payload";
    const lineOf = linesAs(given.format ?? defaultFormat, process.stdout.isTTY);
    const ticket = given.ticket === undefined ? undefined : await ticketRoute(given.ticket, given);
    const base = ticket?.base ?? (await selectNode(given));
    const subscriber: SubscriptionHandlers = {
      signal: ended.signal,
      onMessage: printer(lineOf, given.count ?? Number.POSITIVE_INFINITY),
      onDrop: (reason, lossless) => note(dropNote(reason, lossless)),
    };
    const sources: Promise<void>[] = [];
    const { from, last, since, latest, presence, info, grace, retained = false } = given;
    const until = given["until-end"] ? "end" : undefined;
    const more = { last, since, latest, presence, info, grace, until } as const;
    if (stored.length > 0 || sys.length === 0)
      sources.push(followStream(ticket ?? streamRoute(base, stored), { from, retained, more }, subscriber));
    // Import lazily, so that other subscriptions start without loading the MQTT library.
    if (sys.length > 0)
      sources.push(import("./follow-sys.ts").then(({ followSys }) => followSys(base, sys, subscriber)));
    await Promise.race(sources).finally(() => ended.abort());
    return 0;
  },
};

/**
 * The flags of `jangada sub` that apply only to ordinary topic subscriptions. They cannot be used for `$SYS`
 * topics or with `--consumer`.
 */
const STREAM_FLAGS = [
  "last",
  "since",
  "retained",
  "latest",
  "until-end",
  "presence",
  "info",
  "grace",
  "ticket",
] as const;

/** Throws `ConfigError` if the topic filters are missing, too many, or incompatible with the flags. */
function checkFilters(filters: readonly string[], given: SubOptions): void {
  if (given.ticket !== undefined && filters.length > 0)
    throw new ConfigError("sub takes no FILTER with --ticket, which has its own");
  if (filters.length === 0 && (given.ticket ?? given.presence) === undefined)
    throw new ConfigError("sub needs a FILTER, or --consumer");
  if (filters.length > limits.streamFiltersMax)
    throw new ConfigError(`sub takes at most ${limits.streamFiltersMax} filters`);
  const flag = STREAM_FLAGS.find((name) => name in given);
  if (flag !== undefined && filters.length > 0 && filters.every((filter) => filter.startsWith("$SYS/")))
    throw new ConfigError(`flag --${flag}: not for $SYS topics, which are not stored`);
}

/**
 * Converts the signed URL given with `--ticket` to an SSE request. The request goes to the node in that URL,
 * unless `--url` names another. The URL's ticket replaces all other credentials.
 */
async function ticketRoute(ticket: string, given: SubOptions): Promise<StreamRoute> {
  if (!/^https?:.*[?&]ticket=/.test(ticket) || !URL.canParse(ticket))
    throw new ConfigError("flag --ticket: the whole address that jangada ticket prints, in quotes");
  const { secret, node } = parseTicket(ticket);
  const base = given.url === undefined ? node : nodeUrl(given.url);
  await chooseTls(given, base.protocol === "https:");
  actAs({ by: "ticket" });
  return { base, path: "stream", query: { ticket: secret, format: "json" } };
}

/** Throws `ConfigError` for a flag that would have no effect. */
function checkCombination(given: SubOptions): void {
  requireWith(given, ["exec"], "consumer");
  requireWith(given, ["concurrency", "pass-login", "respond"], "exec");
  requireWith(given, ["reply-topics"], "respond");
  refuseTogether(given, STREAM_FLAGS, "consumer");
  refuseTogether(given, ["last", "since"], "from");
  refuseTogether(given, ["latest"], "until-end");
  refuseTogether(given, ["presence", "user"], "ticket");
  if (given.ticket === undefined) requireWith(given, ["info", "grace"], "presence");
  if (given.consumer !== undefined && given.from !== undefined)
    throw new ConfigError("flag --from: a consumer has its own place, which jangada consumer seek moves");
  if (given.exec !== undefined && given.format !== undefined)
    throw new ConfigError("flag --format: not with --exec, whose command gets the payload as it is");
}

async function consume(consumer: string, filters: readonly string[], given: SubOptions): Promise<number> {
  if (filters.length > 0)
    throw new ConfigError(
      "sub takes no FILTER with --consumer, which has its own; put the command of --exec in quotes",
    );
  const { exec } = given;
  if (exec !== undefined) checkSyntax(exec);
  const lineOf = linesAs(given.format ?? "payload", process.stdout.isTTY);
  const base = await selectNode(given);
  const work = { base, consumer, count: given.count ?? Number.POSITIVE_INFINITY };
  const ended = new AbortController();
  if (exec !== undefined) {
    const command = new JobCommand(exec, environmentOf(base, consumer, given["pass-login"] === true));
    const replies = given.respond ? new JobReplies(base, given["reply-topics"]) : null;
    return await new Worker(work, command, replies).run(given.concurrency ?? 1);
  }
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => ended.abort());
  const code = await printJobs(work, lineOf, ended.signal);
  // After SIGINT or SIGTERM, exit even if nobody reads the remaining output. Nothing is lost, because the
  // jobs that were not printed have been returned to the queue.
  if (ended.signal.aborted) setTimeout(() => process.exit(code), STOP_MS_MAX);
  return code;
}

function dropNote(reason: string, lossless: boolean): string {
  const rest = lossless ? "reconnecting" : "reconnecting live: what is published meanwhile is not shown";
  return `${oneLine(reason)}; ${rest}`;
}

/** Returns a message handler that prints each message, and ends the subscription after `count` messages. */
function printer(lineOf: LineOf, count: number): SubscriptionHandlers["onMessage"] {
  let left = count;
  return async (record) => {
    // Count the message before awaiting the write, so that no more than `--count` messages are printed.
    // During the write, this handler may be called again from the separate connection that `$SYS` topics use.
    left -= 1;
    if (left >= 0) await print(lineOf(record));
    return left > 0 ? "go on" : "end";
  };
}
