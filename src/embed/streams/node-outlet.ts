/** Writes an event stream to a response of Node's HTTP or HTTP/2 server. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Http2ServerResponse } from "node:http2";
import { setTimeout as sleep } from "node:timers/promises";
import { Http2Probe, type LinkProbe, TcpProbe } from "../../base/runtime/link-probe.ts";
import { EventStreamOutlet, type Head, STREAM_HEADERS } from "./outlet.ts";

/** How often a stream checks whether a slow link has delivered its bytes. */
const PROBE_POLL_MS = 50;

export class NodeOutlet extends EventStreamOutlet {
  readonly #response: ServerResponse;
  readonly #isHttp1: boolean;
  #probe: LinkProbe | undefined;
  /** Whether the HTTP response has closed, because it has finished or the client has disconnected. */
  protected isGone = false;

  constructor(request: IncomingMessage, response: ServerResponse, onGone = (): void => undefined) {
    super();
    this.#response = response;
    this.#isHttp1 = request.httpVersionMajor === 1;
    const leave = (): void => {
      this.isGone = true;
      this.leave();
      queueMicrotask(onGone);
    };
    response.once("close", leave).on("drain", this.drained);
    // Handle a client that has already disconnected, for example while the app was authenticating it. The
    // `close` event may then have fired before the listener above was added.
    if (response.destroyed || request.socket?.destroyed) leave();
  }

  get hasResponded(): boolean {
    return this.#response.headersSent;
  }

  respond(status: number, head: Head, body = ""): unknown {
    this.#response.writeHead(status, head);
    return this.#response.end(body);
  }

  override probeLink(): void {
    const { socket, stream }: ServerResponse & Partial<Pick<Http2ServerResponse, "stream">> = this.#response;
    if (stream?.session !== undefined) this.#probe = new Http2Probe(stream.session);
    else if (this.#isHttp1 && socket) this.#probe = new TcpProbe(socket);
  }

  override waitForDrain(): Promise<void> | undefined {
    if (this.#probe?.isDrained() !== false || this.signal.aborted) return super.waitForDrain();
    return this.#waitForLink(this.#probe);
  }

  async #waitForLink(probe: LinkProbe): Promise<void> {
    await super.waitForDrain();
    while (!probe.isDrained() && !this.signal.aborted) await sleep(PROBE_POLL_MS);
  }

  protected open(): void {
    // Disable HTTP/1 keep-alive. Otherwise the client would keep reconnecting over the same connection to a
    // server that is shutting down, and prevent it from exiting.
    this.#response.writeHead(200, { ...STREAM_HEADERS, ...(this.#isHttp1 && { connection: "close" }) });
    this.startHeartbeat();
  }

  protected send(text: string): boolean {
    this.#probe?.wrote(text.length);
    return this.#response.write(Buffer.from(text, "latin1"));
  }

  protected close(): void {
    this.#response.end();
  }
}
