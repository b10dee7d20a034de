/** `jangada request`: publishes a request, and prints its reply. */

import { isUtf8 } from "node:buffer";
import { buffer } from "node:stream/consumers";
import { publishOne } from "../../clients/js/src/publishing/publishing.ts";
import { mayBePublished, REPLY_SECONDS, Reply } from "../../clients/js/src/publishing/requesting.ts";
import { ConfigError } from "../base/errors.ts";
import { isWildcard } from "../base/topic-names/topic-name.ts";
import { count, path, printable, seconds, text, toggle } from "../config/kinds.ts";
import { type CliCommand, type Given, optionsHelp, readArguments } from "./base/command.ts";
import { ClientFailure } from "./base/failure.ts";
import { note, oneLine, print } from "./base/output.ts";
import { argumentAdvice, readPayloadArgument, topicAndMessage } from "./pub/payload.ts";
import { open, SILENCE_MS_MAX, withRetryAfter } from "./remote/http.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";

const options = {
  timeout: {
    kind: seconds(),
    help: `how long to wait for the reply; after that the request is not delivered any more (default: ${REPLY_SECONDS}s)`,
  },
  reply: {
    kind: text("TOPIC"),
    help: "for a device without MQTT 5: use the next message on this topic or filter as the reply",
  },
  match: {
    kind: printable("FIELD"),
    isGuard: true,
    help: "with --reply, accept only a message whose JSON has the same value in this field as the request",
  },
  client: {
    kind: printable("ID"),
    isGuard: true,
    help: "fail immediately unless this MQTT client is connected",
  },
  qos: {
    kind: count(0, 2),
    help: "the highest QoS at which MQTT subscribers receive the request (default: 1)",
  },
  "content-type": {
    kind: printable("TYPE"),
    help: "the media type of the payload, such as application/json",
  },
  file: { kind: path("PATH"), help: "read this file instead of standard input" },
  json: { kind: toggle(), help: "print the reply as JSON, with its topic, content type and user properties" },
  ...nodeOptions,
};

export const request: CliCommand = {
  name: "request",
  usage: "request TOPIC [MESSAGE|-] [flags]",
  summary: "send a request to a device or a worker, and print its reply",
  options,
  takes: ["TOPIC"],
  details:
    () => `Without MESSAGE, or with -, the payload is read unchanged from standard input or from --file. A pipe
or a file gets the reply byte for byte.

The request is published at most once. If no reply comes in time, the command fails with no_reply,
and the request may still have been carried out.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options, [
      ...argumentAdvice("request"),
      [["e", "response-topic"], "did you mean --reply?"],
      [["W", "wait", "expires"], "did you mean --timeout?"],
    ]);
    const [topic, message] = topicAndMessage("request", positionals, given.file);
    if (given.match !== undefined && given.reply === undefined)
      throw new ConfigError("flag --match: only with --reply, the topic on which the device replies");
    const base = await selectNode(given);
    const payload = await readPayloadArgument("request", message, given.file);
    const reply = await replyTo(base, topic, payload, given).catch((failure: unknown) => {
      if (!(failure instanceof ClientFailure && mayBePublished(failure)) || failure.code === "no_reply")
        throw failure;
      throw new ClientFailure(
        failure.code,
        `${failure.message}; the request may have been carried out, so it was not repeated`,
      );
    });
    if (!given.json && reply.topic !== undefined && isWildcard(given.reply ?? ""))
      note(`the reply came on ${oneLine(reply.topic)}`);
    await print(
      given.json ? jsonLine(reply) : process.stdout.isTTY ? `${reply.text().trimEnd()}\n` : reply.bytes(),
    );
    return 0;
  },
};

async function replyTo(
  base: URL,
  topic: string,
  payload: Uint8Array,
  given: Given<typeof options>,
): Promise<Reply> {
  const { timeout = REPLY_SECONDS, reply, match, client, qos, "content-type": contentType = "" } = given;
  const { method, headers = {} } = await publishOne(payload, { contentType });
  const query = { topic, timeout, reply, match, client, qos };
  const responseMsMax = timeout * 1_000 + SILENCE_MS_MAX;
  const asked = { method, path: "topic/requests", query, headers, body: payload, responseMsMax };
  const { head, body } = await withRetryAfter(() => open(base, asked));
  return new Reply(new Uint8Array(await buffer(body)), (name) => head.headers[name]?.toString());
}

/** Formats a reply as a line of JSON, with the same field names as a message record. */
function jsonLine(reply: Reply): string {
  const { topic, contentType, userProperties } = reply;
  const bytes = Buffer.from(reply.bytes());
  const payload = isUtf8(bytes) ? { payload: bytes.toString() } : { payloadBase64: bytes.toString("base64") };
  return `${JSON.stringify({ topic, ...payload, contentType, userProperties })}\n`;
}
