/**
 * `jangada pub`: publishes over HTTP. Each request has an Idempotency-Key, so that retries do not create
 * duplicates.
 */

import { delayedIn, isScheduled } from "../../../clients/js/src/publishing/delays.ts";
import { isPatch, PATCH_RULE, sendPatch } from "../../../clients/js/src/publishing/patching.ts";
import {
  commit,
  onlyResult,
  type TransactionMessage,
  transactionRequest,
} from "../../../clients/js/src/publishing/transactions.ts";
import type { Query } from "../../../clients/js/src/requests/address.ts";
import { ConfigError } from "../../base/errors.ts";
import { systemRandom } from "../../base/runtime/random.ts";
import type { FlagHints } from "../../config/flags.ts";
import { type CliCommand, optionsHelp, readArguments } from "../base/command.ts";
import { timeText } from "../base/describe.ts";
import { ClientFailure } from "../base/failure.ts";
import { deferOutputErrors, oneLine, print } from "../base/output.ts";
import { selectNode } from "../remote/select-node.ts";
import { argumentAdvice, readPayloadArgument, topicAndMessage } from "./payload.ts";
import {
  checkCombination,
  conditionFromFlags,
  idempotencyKeyOf,
  isDelayed,
  linesOf,
  options,
  type PubOptions,
} from "./pub-flags.ts";
import { publishLines, resumeAdvice } from "./pub-lines.ts";
import { eventIdIn, retryingSender, TopicPublisher } from "./publisher.ts";
import { NDJSON, type Post } from "./records.ts";

const ADVICE: FlagHints = [
  ...argumentAdvice("pub"),
  [["if-match"], "did you mean --if-version?"],
  [["if-none-match"], "did you mean --if-absent?"],
  [["tz", "timezone"], "did you mean --zone?"],
];

/** The length of a random idempotency key, which is long enough to rule out collisions between clients. */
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

The event id of a retained message is its version. If a condition does not hold, nothing is
published, and the command fails with precondition_failed and the current version.

With --delay, --at, --every or --cron, it prints the message's key and due time instead.
jangada delayed lists and cancels such messages.

With --ndjson or --records, it waits for a node that restarts, if that node has responded before.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options, ADVICE);
    const [topic, message] = topicAndMessage("pub", positionals, given.file);
    checkCombination(given);
    const lines = linesOf(given);
    if (given["content-type"] !== undefined && (lines !== null || NDJSON.test(given["content-type"])))
      throw new ConfigError(
        "flag --content-type: is the type of a single message; it cannot be used with --ndjson or --records, or name a batch format",
      );
    if (lines !== null && message !== undefined && message !== "-")
      throw new ConfigError(`flag --${lines.flag}: reads standard input or --file, so there is no MESSAGE`);
    const givenKey = idempotencyKeyOf(given, lines);
    const base = await selectNode(given);
    const publisher = new TopicPublisher(
      base,
      topic,
      queryOf(lines === null ? given : { ...given, end: false }),
    );
    const key = givenKey ?? systemRandom.tag(KEY_LENGTH);
    deferOutputErrors();
    if (lines !== null) {
      await publishLines(publisher, lines, { ...given, key, isAgain: givenKey !== undefined });
      // With `--end`, tell subscribers that the stream is finished in an extra, empty message. The last input
      // line cannot carry that flag, because a line from a pipe is published before it is known to be the
      // last.
      const ending = new TopicPublisher(base, topic, { end: true });
      if (given.end === true) await publishOne(ending, Buffer.alloc(0), `${key}-end`, given);
    } else if (given.patch || conditionFromFlags(given) || isScheduled(given)) {
      const payload = await readPayloadArgument("pub", message, given.file);
      if (given.patch && !isPatch(payload))
        throw new ConfigError(`flag --patch: ${PATCH_RULE}; --retain without --patch replaces it`);
      await report(patchOrCommit(base, topic, payload, key, given), key, given);
    } else await publishOne(publisher, await readPayloadArgument("pub", message, given.file), key, given);
    return 0;
  },
};

function queryOf(given: PubOptions): Query {
  const { retain, expires, qos, event, end, delay, at, key } = given;
  return { retain, expires, qos, event, end, ...(isDelayed(given) && { delay, at, key }) };
}

/**
 * Publishes a message that has `--patch`, a condition such as `--if-absent`, or a recurring schedule. A patch
 * uses the node's HTTP patch route, and the other two use its transaction route.
 */
async function patchOrCommit(
  base: URL,
  topic: string,
  payload: Uint8Array,
  idempotencyKey: string,
  given: PubOptions,
): Promise<object> {
  const ask = retryingSender(base);
  const { expires: expiresSeconds, "content-type": contentType } = given;
  const shared = {
    ...conditionFromFlags(given),
    ...(expiresSeconds !== undefined && { expiresSeconds }),
    idempotencyKey,
  };
  if (given.patch) return await sendPatch(ask, topic, new Uint8Array(payload), shared);
  const { retain, qos, event, end, delay, at, every, cron, zone, key } = given;
  const flags = { retain, qos, event, end, delay, at, every, cron, zone, key, contentType };
  // The cast is safe because `checkCombination` has already rejected the combinations of flags that
  // `TransactionMessage` does not allow.
  const message = { ...flags, ...shared, topic, payload } as TransactionMessage;
  return onlyResult(await commit(ask, await transactionRequest({ publish: [message] }, shared)));
}

async function publishOne(
  publisher: TopicPublisher,
  payload: Uint8Array,
  key: string,
  given: PubOptions,
): Promise<void> {
  const type = given["content-type"];
  const headers: Post["headers"] = type === undefined ? {} : { "content-type": type };
  await report(publisher.post({ body: payload, headers }, key), key, given);
}

/**
 * Prints the result of a publish. If the outcome is unknown, throws an error that explains how to retry
 * safely.
 */
async function report(publishing: Promise<object>, key: string, given: PubOptions): Promise<void> {
  const response = await publishing.catch((failure: unknown) => {
    if (!(failure instanceof ClientFailure && failure.mayBeDone)) throw failure;
    const advice = isDelayed(given)
      ? `the same command with --idempotency-key ${key} publishes nothing twice`
      : resumeAdvice(0, key);
    throw new ClientFailure(failure.code, `${failure.message}; ${advice}`);
  });
  const waiting = isDelayed(given) ? delayedIn(response) : undefined;
  if (given.json === true) await print(`${JSON.stringify(response)}\n`);
  else
    await print(`${waiting ? `${oneLine(waiting.key)}\t${timeText(waiting.due)}` : eventIdIn(response)}\n`);
}
