/** Reads the topic and payload arguments of `jangada pub` and `jangada request`. */

import { ConfigError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { FlagHints } from "../../config/flags.ts";
import { openInput, readAll } from "../base/input.ts";

/** Returns hints for users who pass the topic or message with another tool's flags, such as `-t` and `-m`. */
export function argumentAdvice(command: string): FlagHints {
  return [
    [
      ["t", "topic", "m", "message", "payload", "d", "data"],
      `topic and message are arguments: jangada ${command} room/1 hello`,
    ],
    [["s", "stdin"], `without a message, ${command} reads standard input`],
    [["n", "null-message"], `an empty message is written '': jangada ${command} room/1 ''`],
    [[..."0123456789"], `a message that begins with - goes after --: jangada ${command} room/1 -- -5`],
  ];
}

/**
 * Returns the TOPIC and MESSAGE arguments. Throws `ConfigError` if the topic is missing, there are extra
 * arguments, or both a message and `--file` are given.
 */
export function topicAndMessage(
  command: string,
  [topic, message, extra]: readonly string[],
  file: string | undefined,
): readonly [topic: string, message: string | undefined] {
  if (topic === undefined) throw new ConfigError(`${command} needs a TOPIC`);
  if (extra !== undefined)
    throw new ConfigError(`${command} takes one TOPIC and one MESSAGE; quote what has spaces`);
  if (file !== undefined && message !== undefined)
    throw new ConfigError(`${command} takes a MESSAGE or --file, not both`);
  return [topic, message];
}

export async function readPayloadArgument(
  command: string,
  message: string | undefined,
  file: string | undefined,
): Promise<Uint8Array> {
  if (message !== undefined && message !== "-") return Buffer.from(message);
  if (message === undefined && file === undefined && process.stdin.isTTY)
    throw new ConfigError(`${command} needs a MESSAGE, a --file, or - to read standard input`);
  return await readAll(openInput(file).bytes, limits.batchBytesMax);
}
