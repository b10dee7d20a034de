/** Helpers around Node's HTTP/2 client. */
import { once } from "node:events";
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type SecureClientSessionOptions,
} from "node:http2";
import { onTestFinished } from "vitest";
import { until } from "../../support/until.ts";
import { root } from "./certificates.ts";

export async function sessionAt(
  address: string,
  options: SecureClientSessionOptions = {},
): Promise<ClientHttp2Session> {
  const session = connect(`https://${address}`, { ca: root.cert, ...options });
  onTestFinished(() => session.destroy());
  await once(session, "remoteSettings");
  return session.on("error", () => undefined);
}

/** Resolves once the node has read everything that was sent before. */
export function pinged(session: ClientHttp2Session): Promise<unknown> {
  // Ping twice, because a PING overtakes the frames that are queued with it.
  const ping = (): Promise<unknown> => new Promise((done) => session.ping(done));
  return ping().then(ping);
}

/** A request whose body the caller sends, and the response received so far. */
export class Exchange {
  readonly stream: ClientHttp2Stream;
  headers: IncomingHttpHeaders = {};
  text = "";
  isClosed = false;

  /** `request` is "METHOD /path". */
  constructor(session: ClientHttp2Session, request: string, headers: OutgoingHttpHeaders = {}) {
    const [method, path] = request.split(" ");
    this.stream = session.request({ ":method": method, ":path": path, ...headers });
    this.stream.setEncoding("latin1").on("error", () => undefined);
    this.stream.on("response", (answered) => Object.assign(this.headers, answered));
    this.stream.on("data", (text) => {
      this.text += text;
    });
    this.stream.on("close", () => {
      this.isClosed = true;
    });
  }

  get status(): number {
    return Number(this.headers[":status"] ?? 0);
  }

  get json(): Record<string, unknown> {
    return JSON.parse(Buffer.from(this.text, "latin1").toString());
  }

  async answered(): Promise<this> {
    await until(() => this.status !== 0 || this.isClosed);
    return this;
  }

  async through(text: string): Promise<this> {
    await until(() => this.text.includes(text));
    return this;
  }

  async closed(): Promise<this> {
    await until(() => this.isClosed);
    return this;
  }
}

export function ask2(
  session: ClientHttp2Session,
  request: string,
  headers: OutgoingHttpHeaders = {},
  body?: string | Buffer,
): Promise<Exchange> {
  const exchange = new Exchange(session, request, headers);
  exchange.stream.end(body);
  return exchange.closed();
}

export function follow2(
  session: ClientHttp2Session,
  topic: string,
  headers: OutgoingHttpHeaders = {},
): Promise<Exchange> {
  return new Exchange(session, `GET /topics/${topic}/stream`, headers).answered();
}
