/** `jangada chat`: a room in the terminal. What others say stands above the line on which one types. */

import { userInfo } from "node:os";
import { clearLine, createInterface, cursorTo, type Interface } from "node:readline";
import { People, type Said, Seen, saidIn, saidTopic } from "../../clients/chat/words.js";
import { text } from "../config/kinds.js";
import { ConfigError } from "../errors.js";
import { systemRandom } from "../runtime/random.js";
import type { ChatRoom, RoomOptions } from "./chat-room.js";
import { type CliCommand, optionsHelp, readArguments } from "./command.js";
import { address, type Fields, fieldsOf, jsonOf, request, topicPath, urlOption } from "./http.js";
import { actAs } from "./login/identity.js";
import { nodeOptions, targetOf } from "./login/log-in.js";
import { note, oneLine } from "./output.js";
import { chooseTls } from "./tls/client-tls.js";

const DEFAULT_MQTT = "mqtt://127.0.0.1:1883";
const options = {
  name: { kind: text("NAME"), help: "the name that others see (of --user, else of the account)" },
  mqtt: {
    kind: text("URL,..."),
    help: `mqtt:// or mqtts:// nodes, any of them (JANGADA_MQTT_URL, else ${DEFAULT_MQTT})`,
  },
  ...nodeOptions,
  url: { ...urlOption, help: "where what was said before is asked for (JANGADA_URL)" },
};

const HISTORY_LINES = 20;
const HISTORY_PAGE = 1_000;
/** Of a node that hangs nobody wants to hear for long what was said before. */
const HISTORY_SILENCE_MS_MAX = 5_000;
const ID_LENGTH = 12;
/** A level of a topic: whole, and no wildcard. */
const ONE_LEVEL = /^[^/+#\p{Cc}]{1,64}$/u;

export const chat: CliCommand = {
  name: "chat",
  usage: "chat ROOM [flags]",
  summary: "talk in a room, with whoever is there by terminal, web page or program",
  options,
  takes: ["ROOM"],
  details: () =>
    `Lines are said; /who tells who is here, /quit and Ctrl-C leave. Goes on at another node when one dies.\n\n${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const [room, extra] = positionals;
    if (room === undefined || extra !== undefined) throw new ConfigError("chat takes one ROOM");
    const { base, mqtt, identity } = await targetOf(given);
    const name = given.name ?? (identity.by === "password" ? identity.user : userName());
    for (const [what, level] of [
      ["ROOM", room],
      ["flag --name", name],
    ] as const) {
      if (!ONE_LEVEL.test(level)) throw new ConfigError(`${what}: at most 64 characters, and none of / + #`);
    }
    const named = given.mqtt ?? process.env["JANGADA_MQTT_URL"] ?? mqtt;
    const hasUrl = Boolean(given.url || process.env["JANGADA_URL"] || mqtt);
    // The default of the other address may be another program, which must not get the password or the token.
    if (identity.by !== "directory" && hasUrl !== (named !== undefined))
      throw new ConfigError("with a login, chat needs both --mqtt and --url, or neither");
    actAs(identity);
    const urls = mqttUrls(named ?? DEFAULT_MQTT);
    if ((given.ca ?? given.cert) !== undefined && urls.some((url) => url.startsWith("mqtt:")))
      throw new ConfigError("with --ca or --cert, chat needs --mqtt mqtts://HOST:8883");
    await chooseTls(
      given,
      [base.href, ...urls].some((url) => /^(https|mqtts):/.test(url)),
    );
    const clientId = `chat-${name}-${systemRandom.tag(ID_LENGTH)}`;
    await new Talk(name).run({ urls, room, name, clientId }, base);
    return 0;
  },
};

/** Throws `ConfigError` where nobody gave the user a name: containers may run with any number. */
function userName(): string {
  try {
    return userInfo().username;
  } catch {
    throw new ConfigError("chat needs --name: the system has no name for this user");
  }
}

function mqttUrls(list: string): readonly string[] {
  const urls = list.split(",");
  for (const url of urls) {
    const isGood = /^mqtts?:\/\/[^/?#@]+$/.test(url) && URL.canParse(url);
    if (!isGood) throw new ConfigError(`${JSON.stringify(url)} is no mqtt://host:port or mqtts://host:port`);
  }
  return urls;
}

/** What a room has kept, the last page or two of it; nothing where the room is new, or its node does not say. */
async function saidBefore(base: URL, room: string): Promise<readonly Said[]> {
  const ask = async (rest: string, after?: string): Promise<Fields> => {
    const url = address(base, topicPath(saidTopic(room), rest), { limit: HISTORY_PAGE, after });
    return fieldsOf(jsonOf(await request(url, {}, HISTORY_SILENCE_MS_MAX)));
  };
  try {
    // Answered when the node has all that was said until now at any other: history alone does not wait for that.
    await ask("");
    let said: readonly Said[] = [];
    let after: string | undefined;
    do {
      const { messages, next } = await ask("/messages", after);
      const payloads = Array.isArray(messages) ? messages.map((message) => fieldsOf(message)["payload"]) : [];
      const page = payloads.flatMap((payload) => saidIn(String(payload)) ?? []);
      said = [...said.slice(-HISTORY_PAGE), ...page];
      after = typeof next === "string" ? next : undefined;
    } while (after !== undefined);
    return said;
  } catch {
    return [];
  }
}

/** Who is here, what was said, and the line on which one types. */
class Talk {
  readonly #name: string;
  readonly #seen = new Seen();
  readonly #people = new People((name, isHere) => {
    if (name !== this.#name) this.#show(`* ${name} ${isHere ? "is here" : "has left"}`);
  });
  #lines: Interface | undefined;

  constructor(name: string) {
    this.#name = name;
  }

  /** Resolves when one has left. Throws `ClientFailure` when one does not get in, or not all that was said got out. */
  async run(options: RoomOptions, history: URL): Promise<void> {
    // Its library is loaded for whoever talks, not for every command.
    const { ChatRoom } = await import("./chat-room.js");
    const meanwhile: Said[] = [];
    let hear = (said: Said): void => void meanwhile.push(said);
    const room = await ChatRoom.enter(options, {
      said: (said) => hear(said),
      here: (name, word) => this.#people.hear(name, word),
      connected: (isConnected) =>
        note(isConnected ? "connected again" : "the node is gone; looking for another one"),
    });
    // Only now, so that nothing is missing between what was said before and what is said.
    const before = (await saidBefore(history, options.room)).filter((said) => this.#seen.isNew(said));
    for (const said of before.slice(-HISTORY_LINES)) this.#tell(said);
    hear = (said) => this.#hear(said);
    for (const said of meanwhile) this.#hear(said);
    await Promise.race([room.refused, this.#type(room)]);
    await room.leave();
  }

  /** Says what is typed, until one wants to leave. */
  async #type(room: ChatRoom): Promise<void> {
    // Only now, and read at once: lines that come before somebody reads them are lost.
    const { stdin, stdout } = process;
    const lines = createInterface({ input: stdin, output: stdin.isTTY ? stdout : undefined, prompt: "> " });
    this.#lines = lines;
    lines.once("close", () => {
      this.#lines = undefined;
    });
    lines.on("SIGINT", () => lines.close());
    lines.prompt();
    for await (const line of lines) {
      if (line === "/quit") break;
      if (line === "/who") this.#show(`here: ${this.#people.names.join(", ")}`);
      // Not waited for: one can leave while no node answers.
      else if (line.trim() !== "")
        room
          .say({ id: systemRandom.tag(ID_LENGTH), from: this.#name, text: line })
          .catch((error: unknown) => note(`not said: ${oneLine(String(error))}`));
      this.#lines?.prompt();
    }
    lines.close();
  }

  #hear(said: Said): void {
    if (this.#seen.isNew(said)) this.#tell(said);
  }

  #tell({ from, text: words }: Said): void {
    this.#show(`${from}: ${words}`);
  }

  /** Above the line on which one types, which stays as it is. */
  #show(line: string): void {
    const { stdout } = process;
    if (stdout.isTTY) {
      clearLine(stdout, 0);
      cursorTo(stdout, 0);
    }
    stdout.write(`${oneLine(line)}\n`);
    if (stdout.isTTY) this.#lines?.prompt(true);
  }
}
