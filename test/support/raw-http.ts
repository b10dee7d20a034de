/** A raw TCP client. It sends exactly the given bytes, and records everything that it receives. */
import { connect, type Socket } from "node:net";

export class RawConnection {
  readonly socket: Socket;
  #chunks: Buffer[] = [];
  #length = 0;
  #isClosed = false;
  #changed: (() => void)[] = [];

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.on("data", (chunk: Buffer) => {
      this.#chunks.push(chunk);
      this.#length += chunk.length;
      this.#notify();
    });
    socket.on("error", () => undefined);
    socket.on("close", () => {
      this.#isClosed = true;
      this.#notify();
    });
  }

  static open(port: number): Promise<RawConnection> {
    return new Promise((resolve, reject) => {
      const socket = connect(port, "127.0.0.1");
      socket.once("error", reject);
      socket.once("connect", () => {
        socket.off("error", reject);
        resolve(new RawConnection(socket));
      });
    });
  }

  send(bytes: string | Uint8Array): this {
    this.socket.write(bytes);
    return this;
  }

  /** Sends the lines of a request head, followed by an empty line. */
  sendHead(...lines: readonly string[]): this {
    return this.send(`${lines.join("\r\n")}\r\n\r\n`);
  }

  /** Everything received so far. */
  get text(): string {
    const [first = Buffer.alloc(0)] = this.#chunks;
    const whole = this.#chunks.length > 1 ? Buffer.concat(this.#chunks) : first;
    this.#chunks = [whole];
    return whole.toString("latin1");
  }

  /** Waits until what was received satisfies a condition. */
  async until(condition: (text: string) => boolean): Promise<string> {
    while (!condition(this.text)) {
      if (this.#isClosed) throw new Error(`closed after ${JSON.stringify(this.text)}`);
      await this.#change();
    }
    return this.text;
  }

  /** Waits until `word` is received. Unlike `until`, it scans each chunk only once, which matters for many megabytes. */
  async untilWord(word: string): Promise<string> {
    let tail = "";
    for (let next = 0; !tail.includes(word);) {
      const chunk = this.#chunks[next];
      if (chunk !== undefined) {
        tail = tail.slice(-word.length) + chunk.toString("latin1");
        next += 1;
      } else if (this.#isClosed) throw new Error(`closed after ${this.#length} bytes, without ${word}`);
      else await this.#change();
    }
    return this.text;
  }

  /** Waits until this many bytes have been received, or the connection closes. */
  async untilLength(bytes: number): Promise<void> {
    while (this.#length < bytes && !this.#isClosed) await this.#change();
  }

  /** Waits until the peer closes the connection, and returns everything received. */
  async closed(): Promise<string> {
    while (!this.#isClosed) await this.#change();
    return this.text;
  }

  /** Discards the received data. */
  clear(): void {
    this.#chunks = [];
    this.#length = 0;
  }

  close(): void {
    this.socket.destroy();
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#changed.push(resolve));
  }

  #notify(): void {
    for (const changed of this.#changed.splice(0)) changed();
  }
}

/** Parses a response into its status, its headers with lower-case names, and its body as Latin-1 text. */
export function parsedResponse(text: string): {
  status: number;
  headers: Record<string, string>;
  body: string;
} {
  const end = text.indexOf("\r\n\r\n");
  const [statusLine = "", ...lines] = text.slice(0, end).split("\r\n");
  const headers: Record<string, string> = {};
  for (const line of lines) {
    const colon = line.indexOf(":");
    headers[line.slice(0, colon).toLowerCase()] = line.slice(colon + 1).trim();
  }
  return { status: Number(statusLine.split(" ")[1]), headers, body: text.slice(end + 4) };
}

/** The error code in a complete response with a problem document. */
export function problemCodeIn(text: string): string {
  return JSON.parse(parsedResponse(text).body).code;
}
