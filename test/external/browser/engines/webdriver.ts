/**
 * Sends WebDriver commands (W3C WebDriver 2, section 6) over HTTP or over Marionette. Marionette is Firefox's own
 * protocol, and has the same commands and parameters with different framing.
 */
import { connect, type Socket } from "node:net";

/** The commands in use, with their HTTP method and their path within a session (section 6.3). */
const ENDPOINTS = {
  GetWindowHandle: "GET /window",
  NewWindow: "POST /window/new",
  SwitchToWindow: "POST /window",
  CloseWindow: "DELETE /window",
  Navigate: "POST /url",
  ExecuteAsyncScript: "POST /execute/async",
  ElementClick: "POST /element/{id}/click",
  ElementSendKeys: "POST /element/{id}/value",
} as const;

/** A WebDriver session with one browser. */
export interface Session {
  /** Resolves with the command's result, or rejects with the browser's error message. */
  send(command: keyof typeof ENDPOINTS, parameters?: Readonly<Record<string, unknown>>): Promise<unknown>;
  /** Ends the session, and the browser with it. */
  end(): Promise<void>;
}

/** Starts a session with the WebDriver server on a local port. */
export async function overHttp(port: number, capabilities: object): Promise<Session> {
  const ask = async (method: string, path: string, body?: object): Promise<unknown> => {
    const answer = await fetch(`http://127.0.0.1:${port}${path}`, {
      method,
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    });
    const { value } = (await answer.json()) as { value: { message?: string } | null };
    if (!answer.ok) throw new Error(`${method} ${path}: ${value?.message}`);
    return value;
  };
  const begun = await ask("POST", "/session", { capabilities: { alwaysMatch: capabilities } });
  const session = `/session/${(begun as { sessionId: string }).sessionId}`;
  return {
    send(command, parameters = {}) {
      const [method = "", path = ""] = ENDPOINTS[command].split(" ");
      const place = `${session}${path.replace("{id}", String(parameters["id"]))}`;
      return ask(method, place, method === "POST" ? parameters : undefined);
    },
    async end() {
      await ask("DELETE", session);
    },
  };
}

/** Marionette sends a greeting, then one response for each command. */
type Frame = { readonly marionetteProtocol: number } | Answer;
type Answer = readonly [kind: 1, id: number, error: { readonly message: string } | null, result: unknown];

/** Parses Marionette frames. Each is the payload's length in bytes, a colon, and a JSON payload. */
function onFrames(socket: Socket, take: (frame: Frame) => void): void {
  let received = Buffer.alloc(0);
  socket.on("data", (part: Buffer) => {
    received = Buffer.concat([received, part]);
    for (;;) {
      const start = received.indexOf(":") + 1;
      const end = start + Number(received.subarray(0, start - 1));
      if (start === 0 || received.length < end) return;
      take(JSON.parse(received.subarray(start, end).toString("utf8")));
      received = received.subarray(end);
    }
  });
}

/** Starts a session with the Firefox whose Marionette server listens on a local port. */
export async function overMarionette(port: number, capabilities: object): Promise<Session> {
  const socket = connect(port, "127.0.0.1");
  const waiting = new Map<number, { resolve(value: unknown): void; reject(error: Error): void }>();
  let lastId = 0;
  onFrames(socket, (frame) => {
    if ("marionetteProtocol" in frame) return;
    const [, id, error, result] = frame;
    const hasValue = typeof result === "object" && result !== null && "value" in result;
    if (error === null) waiting.get(id)?.resolve(hasValue ? result.value : result);
    else waiting.get(id)?.reject(new Error(error.message));
    waiting.delete(id);
  });
  const fail = (): void => {
    for (const { reject } of waiting.values()) reject(new Error("Firefox has closed the connection"));
    waiting.clear();
  };
  socket.on("error", fail).on("close", fail);
  const ask = (command: string, parameters: object = {}): Promise<unknown> =>
    new Promise((resolve, reject) => {
      lastId += 1;
      waiting.set(lastId, { resolve, reject });
      const text = JSON.stringify([0, lastId, command, parameters]);
      socket.write(`${Buffer.byteLength(text)}:${text}`);
    });
  await ask("WebDriver:NewSession", capabilities);
  return {
    send: (command, parameters) => ask(`WebDriver:${command}`, parameters),
    async end() {
      await ask("Marionette:Quit");
      socket.destroy();
    },
  };
}
