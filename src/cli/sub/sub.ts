/** `jangada sub`: prints messages as payloads or records, across disconnections and restarts. */

import type { Advice } from "../../config/flags.js";
import { count, text, toggle } from "../../config/kinds.js";
import { ConfigError } from "../../errors.js";
import { limits } from "../../limits/limits.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "../base/command.js";
import { endWithin, note, oneLine, print } from "../base/output.js";
import { explained } from "../consumers/api.js";
import { logIn, nodeOptions } from "../remote/log-in.js";
import { Worker } from "./exec-jobs.js";
import { checkSyntax, environmentOf, JobCommand } from "./job-command.js";
import { printJobs } from "./print-jobs.js";
import { followStream, type Subscriber, streamAddress } from "./stream.js";
import { LETTERS_HELP, type LineOf, linesAs } from "./sub-lines.js";

/** Each command that runs, or waits for a job, has a connection. */
const CONCURRENCY_MAX = 1_000;

const options = {
  from: { kind: text("earliest|ID"), help: "start after this event id, or with all that is kept (live)" },
  format: {
    kind: text("payload|json|TEXT"),
    help: "payload: the bytes and a line feed; json: a record a line; or a text with the letters below",
  },
  count: { kind: count(1, Number.MAX_SAFE_INTEGER), help: "end after so many messages" },
  consumer: {
    kind: text("CONSUMER"),
    help: "in place of filters: share this consumer's messages with its other workers",
  },
  exec: {
    kind: text("COMMAND"),
    help: "with --consumer: run this shell command for each message; exit 0 is done",
  },
  concurrency: { kind: count(1, CONCURRENCY_MAX), help: "with --exec: commands that run at a time (1)" },
  "pass-login": {
    kind: toggle(),
    help: "with --exec: the command gets JANGADA_PASSWORD, JANGADA_TOKEN and their kin",
  },
  ...nodeOptions,
};

type SubOptions = Given<typeof options>;

const CONSUMER_HELP =
  "With --consumer, a message is acknowledged once it is printed, or once the command of --exec has ended with 0; any other\n" +
  "status asks for a retry. The command has the payload on standard input, and JANGADA_TOPIC, JANGADA_ID and JANGADA_ATTEMPT.";

const ADVICE: Advice = [
  [["t", "topic", "filter"], "the topic is an argument: jangada sub 'room/#'"],
  [["v", "verbose"], "--format '%t %p' shows the topics"],
  [["from-beginning", "all", "earliest"], "did you mean --from earliest?"],
  [["json"], "did you mean --format json?"],
  [["q", "qos"], "sub needs no QoS: it resumes after a drop"],
];

/** Event ids begin with a number. */
const WORD = /^[a-z]+$/i;

/** How long a stopped subscription waits for its output to be read. */
const STOP_MS_MAX = 3_000;

export const sub: CliCommand = {
  name: "sub",
  usage: "sub FILTER... [flags]",
  summary: "print messages as they are published",
  options,
  takes: ["FILTER..."],
  details: () =>
    "FILTER is a topic, or has the wildcards + (one level) and # (all below). After a drop it goes on where it stopped.\n" +
    "'$SYS/#', in single quotes, gives the node's own figures.\n" +
    `Gaps and drops are told on standard error. Ends on Ctrl-C, after --count, or when the topic is deleted.\n\n${CONSUMER_HELP}\n\n${optionsHelp(options)}\n\n${LETTERS_HELP}`,
  async run(argv) {
    const { options: given, positionals: filters } = readArguments(argv, options, ADVICE);
    checkCompany(given);
    if (given.consumer !== undefined) return await consume(given.consumer, filters, given);
    if (filters.length === 0) throw new ConfigError("sub needs a FILTER, or --consumer");
    if (filters.length > limits.streamFiltersMax) {
      throw new ConfigError(`sub takes at most ${limits.streamFiltersMax} filters`);
    }
    if (WORD.test(given.from ?? "") && given.from !== "earliest")
      throw new ConfigError(
        "flag --from: earliest, or the id of an event; without it, what is published from now on",
      );
    if (process.stderr.isTTY && filters.some((filter) => /^\/(#$|broker\/)/.test(filter))) {
      note("for $SYS topics put the filter in single quotes: '$SYS/#'");
    }
    const ended = new AbortController();
    const stop = (): void => {
      ended.abort();
      endWithin(STOP_MS_MAX);
    };
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, stop);
    const sys = filters.filter((filter) => filter.startsWith("$SYS/"));
    const stored = filters.filter((filter) => !sys.includes(filter));
    // A column of bare numbers tells a person nothing.
    const defaultFormat = process.stdout.isTTY && sys.length > 0 ? "%t %p" : "payload";
    const lineOf = linesAs(given.format ?? defaultFormat, process.stdout.isTTY);
    const base = await logIn(given);
    const subscriber: Subscriber = {
      signal: ended.signal,
      onMessage: printer(lineOf, given.count ?? Number.POSITIVE_INFINITY),
      onDrop: (reason, lossless) => note(dropNote(reason, lossless)),
    };
    const sources: Promise<void>[] = [];
    if (stored.length > 0) sources.push(followStream(streamAddress(base, stored), given.from, subscriber));
    // Loaded only here, so that other subscriptions start without the MQTT client.
    if (sys.length > 0)
      sources.push(import("./follow-sys.js").then(({ followSys }) => followSys(base, sys, subscriber)));
    await Promise.race(sources).finally(() => ended.abort());
    return 0;
  },
};

/** Throws `ConfigError` for a flag that would have no effect. */
function checkCompany(given: SubOptions): void {
  const needs = [
    ["exec", "consumer"],
    ["concurrency", "exec"],
    ["pass-login", "exec"],
  ] as const;
  for (const [flag, other] of needs)
    if (flag in given && !(other in given)) throw new ConfigError(`flag --${flag}: only with --${other}`);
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
  const base = await logIn(given);
  const work = { base, consumer, count: given.count ?? Number.POSITIVE_INFINITY };
  const ended = new AbortController();
  try {
    if (exec !== undefined) {
      const command = new JobCommand(exec, environmentOf(base, consumer, given["pass-login"] === true));
      return await new Worker(work, command).run(given.concurrency ?? 1);
    }
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => ended.abort());
    const code = await printJobs(work, lineOf, ended.signal);
    // A line that is still unread is no loss: its job was given back.
    if (ended.signal.aborted) setTimeout(() => process.exit(code), STOP_MS_MAX);
    return code;
  } catch (failure) {
    throw explained(failure, base, "consumers");
  }
}

function dropNote(reason: string, lossless: boolean): string {
  const rest = lossless ? "reconnecting" : "reconnecting live: what is published meanwhile is not shown";
  return `${oneLine(reason)}; ${rest}`;
}

/** Prints messages until `count` is reached. */
function printer(lineOf: LineOf, count: number): Subscriber["onMessage"] {
  let left = count;
  return async (record) => {
    // Counted before the wait for the reader: two sources share the count.
    left -= 1;
    if (left >= 0) await print(lineOf(record));
    return left > 0 ? "go on" : "end";
  };
}
