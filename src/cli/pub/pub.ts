/** `jangada pub`: publishes over HTTP, with an Idempotency-Key so that it may try again without publishing twice. */

import { checkDelays, checkMarks, delayedIn } from "../../../clients/js/src/delays.js";
import type { Advice } from "../../config/flags.js";
import { count, path, printable, seconds, toggle } from "../../config/kinds.js";
import { ConfigError } from "../../errors.js";
import { limits } from "../../limits/limits.js";
import { systemRandom } from "../../runtime/random.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "../base/command.js";
import { ClientFailure } from "../base/failure.js";
import { inputOf, readAll } from "../base/input.js";
import { deferOutputErrors, oneLine, print } from "../base/output.js";
import { explained } from "../consumers/api.js";
import { cancelDelayed } from "../consumers/delayed.js";
import { timeText } from "../remote/answers.js";
import { address, topicPath } from "../remote/http.js";
import { logIn, nodeOptions } from "../remote/log-in.js";
import { type LineKind, PAYLOADS, publishLines, RECORDS, resumeAdvice } from "./pub-lines.js";
import { field, Publisher } from "./publisher.js";
import { NDJSON, type Post } from "./records.js";

const options = {
  qos: { kind: count(0, 2), help: "the highest QoS at which MQTT subscribers receive it (default: 1)" },
  retain: {
    kind: toggle(),
    help: "keep it as the topic's retained message; an empty payload deletes the retained message",
  },
  expires: { kind: seconds(), help: "stop delivering the message after this time, such as 90s or 1h" },
  event: {
    kind: printable("NAME"),
    help: "give the message an event name, which an EventSource can listen for",
  },
  end: {
    kind: toggle(),
    help: "mark the message as the last one, which ends sub --until-end; with --ndjson, an empty message is added as the last",
  },
  "content-type": {
    kind: printable("TYPE"),
    help: "the media type of the payload, such as application/json",
  },
  file: { kind: path("PATH"), help: "read this file instead of standard input" },
  ndjson: {
    kind: toggle(),
    help: "publish each line of the input as a message, in batches, and show the progress",
  },
  records: {
    kind: toggle(),
    help: "publish the output of topics export; each message keeps its content type and properties",
  },
  skip: {
    kind: count(0, Number.MAX_SAFE_INTEGER),
    help: "with --ndjson or --records, skip the first N lines",
  },
  delay: { kind: printable("TIME"), help: "publish the message after this time, such as 90s or 10m" },
  at: { kind: printable("TIME"), help: "publish the message at this time, such as 2030-01-31T18:00:00Z" },
  key: {
    kind: printable("KEY"),
    help: "with --delay or --at, name the waiting message, and replace an earlier one of that name; without them, this is short for --idempotency-key",
  },
  "idempotency-key": {
    kind: printable("KEY"),
    help: "makes the command safe to repeat: a second publish with the same key stores nothing (default: a new key each time)",
  },
  json: { kind: toggle(), help: "print the node's whole answer as JSON" },
  ...nodeOptions,
};

const ADVICE: Advice = [
  [
    ["t", "topic", "m", "message", "payload", "d", "data"],
    "topic and message are arguments: jangada pub room/1 hello",
  ],
  [["s", "stdin"], "without a message, pub reads standard input"],
  [["n", "null-message"], "an empty message is written '': jangada pub room/1 ''"],
  [[..."0123456789"], "a message that begins with - goes after --: jangada pub room/1 -- -5"],
];

type PubOptions = Given<typeof options>;

/** Long enough that no two clients ever draw the same. */
const KEY_LENGTH = 24;

export const pub: CliCommand = {
  name: "pub",
  usage: "pub TOPIC [MESSAGE|-] [flags]",
  summary: "publish a message, a file, or each line of a file",
  options,
  takes: ["TOPIC"],
  details:
    () => `Without MESSAGE, or with -, the payload is read unchanged from standard input or from --file. Put --
before a message that begins with -. The command prints the event id once the message is committed.

With --delay or --at, it prints the message's key and due time instead. jangada delayed lists and
cancels such messages.

With --ndjson or --records, it waits for a node that restarts, if that node has answered before.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options, ADVICE);
    const [topic, message, extra] = positionals;
    if (topic === undefined) throw new ConfigError("pub needs a TOPIC");
    if (extra !== undefined)
      throw new ConfigError("pub takes one TOPIC and one MESSAGE; quote what has spaces");
    if (given.file !== undefined && message !== undefined)
      throw new ConfigError("pub takes a MESSAGE or --file, not both");
    const lines = linesOf(given);
    if (given["content-type"] !== undefined && (lines !== null || NDJSON.test(given["content-type"])))
      throw new ConfigError(
        "flag --content-type: is the type of a single message; it cannot be used with --ndjson or --records, or name a batch format",
      );
    if (lines !== null && message !== undefined && message !== "-")
      throw new ConfigError(`flag --${lines.flag}: reads standard input or --file, so there is no MESSAGE`);
    const givenKey = idempotencyKeyOf(given, lines);
    const base = await logIn(given);
    const publisher = new Publisher((part) =>
      targetOf(base, topicPath(topic, part), lines === null ? given : { ...given, end: false }),
    );
    const key = givenKey ?? systemRandom.tag(KEY_LENGTH);
    deferOutputErrors();
    if (given.event !== undefined || given.end === true)
      await checkMarks((unused) => cancelDelayed(base, topic, unused)).catch((failure: unknown) => {
        throw explained(failure, base, "delays");
      });
    if (lines !== null) {
      await publishLines(publisher, lines, { ...given, key, isAgain: givenKey !== undefined });
      // A line of a pipe is published before it is known to be the last.
      const ending = new Publisher((part) => address(base, topicPath(topic, part), { end: true }));
      if (given.end === true) await publishOne(ending, Buffer.alloc(0), `${key}-end`, given);
    } else if (isDelayed(given)) {
      const payload = await payloadOf(message, given.file);
      await checkDelays((unused) => cancelDelayed(base, topic, unused))
        .then(() => publishOne(publisher, payload, key, given))
        .catch((failure: unknown) => {
          throw explained(failure, base, "delays");
        });
    } else await publishOne(publisher, await payloadOf(message, given.file), key, given);
    return 0;
  },
};

function linesOf(given: PubOptions): LineKind | null {
  if (given.records === true && given.ndjson === true)
    throw new ConfigError("flag --records: not together with --ndjson");
  const kind = given.records === true ? RECORDS : given.ndjson === true ? PAYLOADS : null;
  if (kind === null && given.skip !== undefined)
    throw new ConfigError("flag --skip: counts lines; only with --ndjson or --records");
  if (kind === RECORDS && given.event !== undefined)
    throw new ConfigError("flag --event: not with --records, which keep their own names");
  return kind;
}

function isDelayed({ delay, at }: PubOptions): boolean {
  return delay !== undefined || at !== undefined;
}

/** The key of a delay is not one: the same command again must renew the delay. Throws `ConfigError`. */
function idempotencyKeyOf(given: PubOptions, lines: LineKind | null): string | undefined {
  const { key, "idempotency-key": idempotencyKey } = given;
  if (!isDelayed(given)) {
    if (key !== undefined && idempotencyKey !== undefined)
      throw new ConfigError(
        "flag --key: without --delay or --at it is the same as --idempotency-key; give one",
      );
    return idempotencyKey ?? key;
  }
  if (given.delay !== undefined && given.at !== undefined)
    throw new ConfigError("flag --at: not together with --delay");
  // The lines go in several requests, and each would replace the one before it.
  if (lines !== null)
    throw new ConfigError(`flag --${lines.flag}: not with --delay or --at, which take one message`);
  return idempotencyKey;
}

function targetOf(base: URL, route: string, given: PubOptions): URL {
  return address(base, route, {
    retain: given.retain === true ? "true" : undefined,
    expires: given.expires,
    qos: given.qos,
    event: given.event,
    end: given.end,
    ...(isDelayed(given) && { delay: given.delay, at: given.at, key: given.key }),
  });
}

async function payloadOf(message: string | undefined, file: string | undefined): Promise<Uint8Array> {
  if (message !== undefined && message !== "-") return Buffer.from(message);
  if (message === undefined && file === undefined && process.stdin.isTTY) {
    throw new ConfigError("pub needs a MESSAGE, a --file, or - to read standard input");
  }
  return await readAll(inputOf(file).bytes, limits.batchBytesMax);
}

async function publishOne(
  publisher: Publisher,
  payload: Uint8Array,
  key: string,
  given: PubOptions,
): Promise<void> {
  const type = given["content-type"];
  const headers: Post["headers"] = type === undefined ? {} : { "content-type": type };
  const answer = await publisher.post({ body: payload, headers }, key).catch((failure: unknown) => {
    if (!(failure instanceof ClientFailure && failure.mayBeDone)) throw failure;
    const advice = isDelayed(given)
      ? `the same command with --idempotency-key ${key} publishes nothing twice`
      : resumeAdvice(0, key);
    throw new ClientFailure(failure.code, `${failure.message}; ${advice}`);
  });
  const waiting = isDelayed(given) ? delayedIn(answer) : undefined;
  if (given.json === true) await print(`${JSON.stringify(answer)}\n`);
  else
    await print(`${waiting ? `${oneLine(waiting.key)}\t${timeText(waiting.due)}` : field(answer, "id")}\n`);
}
