/** Reads mosquitto's sequence files. Each sequence is a list of packets to send to a broker and to expect from it. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";

// The sequence files write packets in a small language: decimal numbers by width, text in quotes, and hex.

const WIDTHS: Readonly<Record<string, number>> = { i: 1, H: 2, k: 2, m: 2, s: 2, L: 4 };

/** A variable byte integer; values beyond the standard's maximum give five bytes, as some tests need. */
function variableBytes(value: number): number[] {
  const bytes: number[] = [];
  let rest = value;
  do {
    const more = rest > 127;
    bytes.push((rest % 128) | (more ? 128 : 0));
    rest = Math.floor(rest / 128);
  } while (rest > 0);
  return bytes;
}

function number(text: string): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 0) throw new Error(`"${text}" is not a number`);
  return value;
}

function bigEndian(value: number, width: number): Buffer {
  const bytes = Buffer.alloc(width);
  bytes.writeUIntBE(value, 0, width);
  return bytes;
}

function word(text: string): Buffer {
  const [head = "", rest] = [text[0], text.slice(1)];
  if (head === "'") return Buffer.from(text.slice(1, -1));
  if (head === "v" || head === "r") return Buffer.from(variableBytes(number(rest)));
  const width = WIDTHS[head];
  if (width !== undefined) return bigEndian(number(rest), width);
  if (!/^([0-9a-f]{2})+$/i.test(text)) throw new Error(`"${text}" is neither a number, a text nor hex`);
  return Buffer.from(text, "hex");
}

/**
 * Converts a packet from the notation of the sequence files to bytes. Each word is hex, text in single quotes, or a
 * letter followed by a decimal number. The letter gives the number's size: one byte for `i`, two for `H`, `k`, `m` and
 * `s`, four for `L`, and a variable byte integer for `v` and `r`. Throws for any other word.
 */
export function packetOf(script: string): Buffer {
  const words = script.match(/'[^']*'(?= |$)|\S+/g) ?? [];
  return Buffer.concat(words.map(word));
}

const TRAITS = {
  /** The MQTT protocol level: 3, 4 or 5. */
  ver: z.number().optional(),
  /** Whether to send an ordinary CONNECT first. */
  connect: z.boolean().optional(),
  /** Whether the broker must close the connection at the end. */
  expect_disconnect: z.boolean().optional(),
};

const PACKET = { payload: z.string(), comment: z.string().optional() };
const TOPIC = { topic: z.string(), qos: z.union([z.literal(0), z.literal(1), z.literal(2)]) };
const MESSAGE = z.discriminatedUnion("type", [
  z.object({ type: z.literal("send"), ...PACKET }),
  z.object({ type: z.literal("recv"), ...PACKET }),
  z.object({
    type: z.literal("external_publish"),
    ...TOPIC,
    payload: z.string(),
    retain: z.boolean().optional(),
  }),
]);

const FILE = z.array(
  z.object({
    group: z.string(),
    disable: z.boolean().optional(),
    ...TRAITS,
    tests: z.array(z.object({ name: z.string(), ...TRAITS, msgs: z.array(MESSAGE) })),
  }),
);

export type Step =
  | { readonly kind: "send"; readonly bytes: Buffer }
  | { readonly kind: "receive"; readonly bytes: Buffer; readonly comment: string }
  | {
      readonly kind: "publish";
      readonly topic: string;
      readonly qos: 0 | 1 | 2;
      readonly payload: string;
      readonly retain: boolean;
    };

export interface Sequence {
  readonly file: string;
  /** The group's name, followed by the test's. */
  readonly name: string;
  readonly level: number;
  readonly connects: boolean;
  readonly closes: boolean;
  readonly steps: readonly Step[];
}

type Message = z.infer<typeof MESSAGE>;

function stepOf(message: Message): Step {
  switch (message.type) {
    case "send":
      return { kind: "send", bytes: packetOf(message.payload) };
    case "recv":
      return { kind: "receive", bytes: packetOf(message.payload), comment: message.comment ?? "" };
    case "external_publish": {
      const { topic, qos, payload, retain = false } = message;
      return { kind: "publish", topic, qos, payload, retain };
    }
  }
}

/** The sequences of one file's text, in its order. Throws for an unknown format. */
export function sequencesOf(file: string, text: string): readonly Sequence[] {
  return FILE.parse(JSON.parse(text))
    .filter(({ disable }) => disable !== true)
    .flatMap((group) =>
      group.tests.map((test) => ({
        file,
        name: `${group.group} ${test.name}`,
        level: test.ver ?? group.ver ?? 4,
        connects: test.connect ?? group.connect ?? true,
        closes: test.expect_disconnect ?? group.expect_disconnect ?? true,
        steps: test.msgs.map(stepOf),
      })),
    );
}

/** All sequences in a directory, file by file. */
export function readSequences(directory: string): readonly Sequence[] {
  return readdirSync(directory)
    .filter((name) => name.endsWith(".json"))
    .sort()
    .flatMap((name) => sequencesOf(name, readFileSync(join(directory, name), "utf8")));
}
