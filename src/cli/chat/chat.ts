/** `jangada chat`: a room in the terminal. Messages appear above the input line. */

import { userInfo } from "node:os";
import { clearLine, createInterface, cursorTo, type Interface } from "node:readline";
import { setTimeout as pause } from "node:timers/promises";
import { LAST_MESSAGES, People, type Said, Seen, saidIn, saidTopic } from "../../../clients/chat/words.js";
import type { Query } from "../../../clients/js/src/address.js";
import type * as Wire from "../../../clients/js/src/wire.js";
import { escaped } from "../../../common/format.js";
import { ConfigError } from "../../base/errors.js";
import { systemRandom } from "../../base/runtime/random.js";
import { text } from "../../config/kinds.js";
import { type CliCommand, optionsHelp, readArguments } from "../base/command.js";
import { note, oneLine } from "../base/output.js";
import { call } from "../remote/api.js";
import { topicPath, urlOption } from "../remote/http.js";
import { actAs } from "../remote/identity.js";
import { nodeOptions, targetOf } from "../remote/log-in.js";
import { chooseTls } from "../tls/client-tls.js";
import type { ChatRoom, RoomOptions } from "./chat-room.js";

const DEFAULT_MQTT = "mqtt://127.0.0.1:1883";
const options = {
  name: {
    kind: text("NAME"),
    help: "the name that others see (default: that of --user, or of your account on this machine)",
  },
  mqtt: {
    kind: text("URL,..."),
    help: `the mqtt:// or mqtts:// addresses of one or more nodes (default: JANGADA_MQTT_URL, or ${DEFAULT_MQTT})`,
  },
  ...nodeOptions,
  url: { ...urlOption, help: "the HTTP address from which earlier messages are loaded (or set JANGADA_URL)" },
};

/** Some of the messages may be repeats, or no chat messages. */
const HISTORY_MESSAGES = 5 * LAST_MESSAGES.terminal;
/** How long entering waits for the user's own presence. */
const OWN_PRESENCE_MS_MAX = 2_000;
const HISTORY_PAGE = 1_000;
/** Short, because the chat works without its history. */
const HISTORY_SILENCE_MS_MAX = 5_000;
const NO_LIST = "* the list needs the right to read chat/ROOM/here/+";
const ID_LENGTH = 12;
/** A level of a topic: whole, and no wildcard. */
const ONE_LEVEL = /^[^/+#\p{Cc}]{1,64}$/u;

export const chat: CliCommand = {
  name: "chat",
  usage: "chat ROOM [flags]",
  summary: "join a chat room from the terminal",
  options,
  takes: ["ROOM"],
  details:
    () => `Each line that you type is sent to the room. /who lists who is in the room, and /quit or Ctrl-C
leaves it. If a node fails, the chat continues at another node of --mqtt.

${optionsHelp(options)}`,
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
    await new ChatTerminal(name).run({ urls, room, name, clientId }, base);
    return 0;
  },
};

/** Throws `ConfigError` if the account has no name, as in a container run with an arbitrary uid. */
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

/** The end of a room's history; empty if the room is new or the node does not answer. An older node gives all of it, in pages. */
async function saidBefore(base: URL, room: string): Promise<readonly Said[]> {
  const get = <Answer extends object>(rest: string, query: Query = {}): Promise<Answer> =>
    call(base, `GET ${topicPath(saidTopic(room), rest)}`, {}, { query, answerMsMax: HISTORY_SILENCE_MS_MAX });
  try {
    // A linearizable read, so that the node has caught up: the history route does not wait for that.
    await get("");
    let said: readonly Said[] = [];
    let after: string | undefined;
    do {
      const query = { limit: HISTORY_PAGE, after, last: after === undefined ? HISTORY_MESSAGES : undefined };
      const { messages, next }: Wire.HistoryPage = await get("/messages", query);
      const page = messages.flatMap(({ payload }) => saidIn(String(payload)) ?? []);
      said = [...said.slice(-HISTORY_PAGE), ...page];
      after = typeof next === "string" ? next : undefined;
    } while (after !== undefined);
    return said;
  } catch {
    return [];
  }
}

/** The room's people, its messages and the input line. */
class ChatTerminal {
  readonly #name: string;
  readonly #seen = new Seen();
  readonly #people = new People((name, isHere) => {
    if (name !== this.#name) this.#show(`* ${name} ${isHere ? "is here" : "has left"}`);
    else if (isHere) this.#onListed();
  });
  #onListed = (): void => undefined;
  #lines: Interface | undefined;

  constructor(name: string) {
    this.#name = name;
  }

  /**
   * Resolves when the user has left. Throws `ClientFailure` if entering fails or a message was not
   * acknowledged.
   */
  async run(options: RoomOptions, history: URL): Promise<void> {
    // Loaded only here, so that other commands start without the MQTT library.
    const { ChatRoom } = await import("./chat-room.js");
    const meanwhile: Said[] = [];
    let hear = (said: Said): void => void meanwhile.push(said);
    const listed = new Promise<boolean>((resolve) => {
      this.#onListed = () => resolve(true);
    });
    const room = await ChatRoom.enter(options, {
      said: (said) => hear(said),
      here: (name, word) => this.#people.hear(name, word),
      connected: (isConnected) =>
        note(isConnected ? "connected again" : "the node is gone; looking for another one"),
    });
    if (room.isListed && !(await Promise.race([listed, pause(OWN_PRESENCE_MS_MAX, false, { ref: false })])))
      note(
        "you are not in the room's list yet: that needs a leader, and all nodes upgraded to a release with presence",
      );
    // Read after subscribing, so that no message falls between history and the live stream.
    const before = (await saidBefore(history, options.room)).filter((said) => this.#seen.isNew(said));
    for (const said of before.slice(-LAST_MESSAGES.terminal)) this.#tell(said);
    hear = (said) => this.#hear(said);
    for (const said of meanwhile) this.#hear(said);
    await Promise.race([room.refused, this.#type(room)]);
    await room.leave();
  }

  /** Publishes typed lines until the user leaves. */
  async #type(room: ChatRoom): Promise<void> {
    // Created right before the loop: readline drops lines that arrive before the iteration starts.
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
      if (line === "/who") this.#show(room.hasList ? `here: ${this.#people.names.join(", ")}` : NO_LIST);
      // Not awaited, so that the user can leave while no node answers.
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

  /** Prints above the input line and preserves it. */
  #show(line: string): void {
    const { stdout } = process;
    if (stdout.isTTY) {
      clearLine(stdout, 0);
      cursorTo(stdout, 0);
    }
    stdout.write(`${escaped(oneLine(line))}\n`);
    if (stdout.isTTY) this.#lines?.prompt(true);
  }
}
