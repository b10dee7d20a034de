/** `jangada chat`: a chat client for the terminal. Messages appear above the input line. */

import { userInfo } from "node:os";
import { setTimeout as pause } from "node:timers/promises";
import {
  type ChatMessage,
  DuplicateFilter,
  LAST_MESSAGES,
  People,
  parseChatMessage,
  saidTopic,
} from "../../../clients/chat/protocol.ts";
import type { Query } from "../../../clients/js/src/requests/address.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { DENY_RULE_APPLIES } from "../../base/access/refusal-cause.ts";
import { ConfigError } from "../../base/errors.ts";
import { systemRandom } from "../../base/runtime/random.ts";
import { text } from "../../config/kinds.ts";
import { type CliCommand, optionsHelp, readArguments } from "../base/command.ts";
import { ClientFailure } from "../base/failure.ts";
import { oneLine } from "../base/output.ts";
import { call } from "../remote/api.ts";
import { actAs, isAuthFailure, withRemedy } from "../remote/credentials.ts";
import { topicPath, urlOption } from "../remote/http.ts";
import { nodeOptions, resolveNodeTarget } from "../remote/select-node.ts";
import { chooseTls } from "../tls/client-tls.ts";
import type { ChatRoom, RoomOptions } from "./chat-room.ts";
import { ChatScreen } from "./chat-screen.ts";

const DEFAULT_MQTT = "mqtt://127.0.0.1:1883";
const options = {
  name: {
    kind: text("NAME"),
    help: "the display name (default: the value of --user, or your account name on this machine)",
  },
  mqtt: {
    kind: text("URL,..."),
    help: `the mqtt:// or mqtts:// addresses of one or more nodes (default: JANGADA_MQTT_URL, or ${DEFAULT_MQTT})`,
  },
  ...nodeOptions,
  url: { ...urlOption, help: "the HTTP address from which earlier messages are loaded (or set JANGADA_URL)" },
};

/**
 * The number of history messages to fetch. It exceeds the number shown, because some may be duplicates or not
 * chat messages.
 */
const HISTORY_MESSAGES = 5 * LAST_MESSAGES.terminal;
/** How long to wait for the user's own presence message after joining a chat room. */
const OWN_PRESENCE_MS_MAX = 2_000;
/** The timeout for history requests. It is short because the chat also works without its history. */
const HISTORY_SILENCE_MS_MAX = 5_000;
const NO_LIST = "* the list needs permission to read chat/ROOM/here/+";
const HELP = [
  "* /who    lists who is in the room",
  "* /quit   leaves the room, as do Ctrl-C and Ctrl-D",
  "* /help   shows this list",
  "* //TEXT  sends /TEXT",
];
const ID_LENGTH = 12;
/** Matches a single topic level of up to 64 characters, without wildcards or control characters. */
const ONE_LEVEL = /^[^/+#\p{Cc}]{1,64}$/u;

export const chat: CliCommand = {
  name: "chat",
  usage: "chat ROOM [flags]",
  summary: "join a chat room from the terminal",
  options,
  takes: ["ROOM"],
  details: () => `Each line that you type is sent to the room. /who lists who is in the room, /help lists the
commands, and /quit or Ctrl-C leaves. In piped input, only /who and /quit are commands.
If a node fails, the chat continues at another node of --mqtt.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const [room, extra] = positionals;
    if (room === undefined || extra !== undefined) throw new ConfigError("chat takes one ROOM");
    const { base, mqtt, identity } = await resolveNodeTarget(given);
    const name = given.name ?? (identity.by === "password" ? identity.user : userName());
    for (const [what, level] of [
      ["ROOM", room],
      ["flag --name", name],
    ] as const) {
      if (!ONE_LEVEL.test(level)) throw new ConfigError(`${what}: at most 64 characters, and none of / + #`);
    }
    const named = given.mqtt ?? process.env["JANGADA_MQTT_URL"] ?? mqtt;
    const hasUrl = Boolean(given.url || process.env["JANGADA_URL"] || mqtt);
    // With credentials, require the MQTT and HTTP addresses to be given together. If only one were given, the
    // password or token would also go to the other's default address, where an unrelated program may be
    // listening.
    if (identity.by !== "directory" && hasUrl !== (named !== undefined))
      throw new ConfigError("with credentials, chat needs both --mqtt and --url, or neither");
    actAs(identity);
    const urls = mqttUrls(named ?? DEFAULT_MQTT);
    if ((given.ca ?? given.cert) !== undefined && urls.some((url) => url.startsWith("mqtt:")))
      throw new ConfigError("with --ca or --cert, chat needs --mqtt mqtts://HOST:8883");
    await chooseTls(
      given,
      [base.href, ...urls].some((url) => /^(https|mqtts):/.test(url)),
    );
    const clientId = `chat-${name}-${systemRandom.tag(ID_LENGTH)}`;
    await new ChatTerminal(name).run({ urls, room, name, clientId }, base).catch(async (failure: unknown) => {
      throw await withCause(failure, base, room);
    });
    return 0;
  },
};

/**
 * Returns the name of the operating system account. Throws `ConfigError` if it has none, as in a container
 * run with an arbitrary uid.
 */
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
    if (!isGood) throw new ConfigError(`${JSON.stringify(url)} is not mqtt://host:port or mqtts://host:port`);
  }
  return urls;
}

/** Returns a chat room's most recent messages, or an empty list if the room is new or a request fails. */
async function saidBefore(base: URL, room: string): Promise<readonly ChatMessage[]> {
  const get = <Body extends object>(rest: string, query: Query = {}): Promise<Body> =>
    call(
      base,
      `GET ${topicPath(saidTopic(room), rest)}`,
      {},
      { query, responseMsMax: HISTORY_SILENCE_MS_MAX },
    );
  try {
    // Fetch the topic's details and discard them. That request is a linearizable read, so it waits until the
    // node has caught up with the leader. The history request below does not wait, and could otherwise miss
    // messages.
    await get("");
    const { messages }: Wire.HistoryPage = await get("/messages", {
      last: HISTORY_MESSAGES,
      limit: HISTORY_MESSAGES,
    });
    return messages.flatMap(({ payload }) => parseChatMessage(String(payload)) ?? []);
  } catch {
    return [];
  }
}

/** The chat's terminal interface: shows participants and messages, and reads the input line. */
class ChatTerminal {
  readonly #name: string;
  readonly #screen = new ChatScreen();
  readonly #seen = new DuplicateFilter();
  readonly #people = new People((name, isHere) => {
    if (name !== this.#name) this.#screen.show(`* ${name} ${isHere ? "is here" : "has left"}`);
    else if (isHere) this.#onListed();
  });
  #onListed = (): void => undefined;

  constructor(name: string) {
    this.#name = name;
  }

  /**
   * Runs the chat until the user leaves. Throws `ClientFailure` if joining fails or a message was not
   * acknowledged.
   */
  async run(options: RoomOptions, history: URL): Promise<void> {
    // Import lazily, so that other commands start without loading the MQTT library.
    const { ChatRoom } = await import("./chat-room.ts");
    const meanwhile: ChatMessage[] = [];
    let hear = (said: ChatMessage): void => void meanwhile.push(said);
    const listed = new Promise<boolean>((resolve) => {
      this.#onListed = () => resolve(true);
    });
    const room = await ChatRoom.enter(options, {
      said: (said) => hear(said),
      here: (name, word) => this.#people.hear(name, word),
      connected: (isConnected) =>
        this.#screen.note(isConnected ? "connected again" : "the node is gone; looking for another one"),
    });
    if (room.isListed && !(await Promise.race([listed, pause(OWN_PRESENCE_MS_MAX, false, { ref: false })])))
      this.#screen.note("you are not in the room's list yet: that needs a leader");
    // Read the history after subscribing, so that no message is missed between the history and the live
    // stream.
    const before = (await saidBefore(history, options.room)).filter((said) => this.#seen.isNew(said));
    for (const said of before.slice(-LAST_MESSAGES.terminal)) this.#tell(said);
    hear = (said) => this.#hear(said);
    for (const said of meanwhile) this.#hear(said);
    if (this.#screen.isInteractive)
      this.#screen.show(`* You are in ${options.room}. /help lists the commands.`);
    await Promise.race([room.refused, this.#type(room)]).finally(() => this.#screen.close());
    await room.leave();
  }

  /** Publishes typed lines until the user leaves. */
  async #type(room: ChatRoom): Promise<void> {
    for await (const line of this.#screen.lines(`${this.#name}> `)) {
      const input = inputOf(line, process.stdin.isTTY);
      if (input.kind === "text") this.#send(room, input.text);
      else if (input.name === "/quit") break;
      else if (input.name === "/who")
        this.#screen.show(room.hasList ? `here: ${this.#people.names.join(", ")}` : NO_LIST);
      else if (input.name === "/help") for (const help of HELP) this.#screen.show(help);
      else this.#screen.show(`* not sent: ${input.name} is not a command. /help lists them.`);
    }
  }

  /** Publishes a line without waiting, so that the user can still quit while no node responds. */
  #send(room: ChatRoom, text: string): void {
    if (text.trim() === "") return;
    const said = { id: systemRandom.tag(ID_LENGTH), from: this.#name, text };
    // A typed line is already on the screen, so treat the copy from the room as a duplicate.
    if (this.#screen.isInteractive) this.#seen.isNew(said);
    room.say(said).catch((error: unknown) => this.#screen.note(`not said: ${oneLine(String(error))}`));
  }

  #hear(said: ChatMessage): void {
    if (this.#seen.isNew(said)) this.#tell(said);
  }

  #tell({ from, text: words }: ChatMessage): void {
    this.#screen.show(`${from}: ${words}`);
  }
}

type Input =
  { readonly kind: "text"; readonly text: string } | { readonly kind: "command"; readonly name: string };

/**
 * Decides whether a line is a command. In piped input only `/who` and `/quit` are, because a program's lines
 * may begin with a path.
 */
function inputOf(line: string, isTyped: boolean): Input {
  if (!isTyped)
    return ["/who", "/quit"].includes(line) ? { kind: "command", name: line } : { kind: "text", text: line };
  const [word = ""] = line.trim().split(/\s/);
  if (word.startsWith("//")) return { kind: "text", text: line.replace("/", "") };
  return word.startsWith("/") ? { kind: "command", name: word.toLowerCase() } : { kind: "text", text: line };
}

/**
 * Returns the error to report for `failure`. A SUBACK does not say whether a deny rule is the cause of a refusal,
 * so this asks over HTTP.
 */
async function withCause(failure: unknown, base: URL, room: string): Promise<unknown> {
  if (!isAuthFailure(failure) || failure.code !== "not_authorized") return failure;
  const path = topicPath(saidTopic(room), "/messages");
  const refusal: unknown = await call(
    base,
    `GET ${path}`,
    {},
    { query: { last: 1 }, responseMsMax: HISTORY_SILENCE_MS_MAX },
  ).catch((error: unknown) => error);
  return isAuthFailure(refusal) && refusal.message.includes(DENY_RULE_APPLIES)
    ? withRemedy(new ClientFailure("not_authorized", `the node refuses the room: ${DENY_RULE_APPLIES}`))
    : failure;
}
