/** Tests data transfer, resource limits and closing on a WebSocket at GET /mqtt. The tests stand in for the MQTT server. */
import { once } from "node:events";
import { afterEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import { clientFrame, Opcode } from "../../support/websocket-frames.ts";
import {
  bytesFrom,
  client,
  closeAll,
  closeCodeOn,
  framesIn,
  OPENING,
  openRaw,
  openUpgraded,
  startServing,
} from "../../support/websocket-host.ts";

afterEach(closeAll);

describe("data on a WebSocket", () => {
  it.each<[string, Buffer[]]>([
    ["one message", [clientFrame(Opcode.Binary, "abcdef")]],
    [
      "several messages in one segment",
      [Buffer.concat(["a", "bc", "def"].map((part) => clientFrame(2, part)))],
    ],
    ["byte by byte", [...clientFrame(Opcode.Binary, "abcdef")].map((byte) => Buffer.from([byte]))],
    [
      "fragments with a ping between them",
      [
        clientFrame(Opcode.Binary, "ab", { fin: false }),
        clientFrame(Opcode.Ping, "?"),
        clientFrame(Opcode.Continuation, "cd", { fin: false }),
        clientFrame(Opcode.Continuation, "ef"),
      ],
    ],
    [
      "empty messages among others",
      ["", "abc", "", "def", ""].map((part) => clientFrame(Opcode.Binary, part)),
    ],
  ])("%s: the bytes arrive in order (MQTT-6.0.0-2)", async (_name, pieces) => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    for (const piece of pieces) {
      raw.send(piece);
      await new Promise((resolve) => setImmediate(resolve));
    }
    expect((await bytesFrom(await served(), 6)).toString()).toBe("abcdef");
  });

  it("frames that arrive together with the handshake are delivered", async () => {
    const { host, served } = await startServing();
    const raw = await openRaw(host);
    const head = Object.entries(OPENING).map(([name, value]) => `${name}: ${value}`);
    const request = ["GET /mqtt HTTP/1.1", ...head, "", ""].join("\r\n");
    raw.send(Buffer.concat([Buffer.from(request), clientFrame(Opcode.Binary, "early")]));
    expect((await bytesFrom(await served(), 5)).toString()).toBe("early");
  });

  it("every write becomes one binary message, even if it was queued", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    const stream = await served();
    const writes = ["a", "bc", "d".repeat(200), "e".repeat(70_000)];
    for (const bytes of writes) stream.write(bytes);
    const total = writes.join("").length;
    const text = await raw.until((all) => all.length >= total + 2 + 2 + 4 + 10);
    expect(framesIn(text).map(({ opcode, payload }) => [opcode, payload.toString()])).toEqual(
      writes.map((bytes) => [Opcode.Binary, bytes]),
    );
  });

  it("a ping gets a pong with the same payload", async () => {
    const { host } = await startServing();
    const raw = await openUpgraded(host);
    raw.send(clientFrame(Opcode.Ping, "are you there"));
    const text = await raw.until((all) => framesIn(all).length === 1);
    expect(framesIn(text)[0]).toEqual({ opcode: Opcode.Pong, payload: Buffer.from("are you there") });
  });

  it.each<[string, Buffer, number, string]>([
    ["text (MQTT-6.0.0-1)", clientFrame(Opcode.Text, "hello"), 1003, "unsupported_media_type"],
    [
      "a frame that is not masked",
      clientFrame(Opcode.Binary, "ab", { masked: false }),
      1002,
      "invalid_request",
    ],
    ["a reserved opcode", clientFrame(3, "ab"), 1002, "invalid_request"],
    [
      "a continuation frame without a first frame",
      clientFrame(Opcode.Continuation, "ab"),
      1002,
      "invalid_request",
    ],
    ["a long ping", clientFrame(Opcode.Ping, "a".repeat(126)), 1002, "invalid_request"],
    ["a ping in fragments", clientFrame(Opcode.Ping, "a", { fin: false }), 1002, "invalid_request"],
    [
      "a compressed message without a negotiated extension",
      clientFrame(Opcode.Binary, Buffer.alloc(64), { reserved: 4 }),
      1002,
      "invalid_request",
    ],
    [
      "a new message within a fragmented one",
      Buffer.concat([clientFrame(Opcode.Binary, "a", { fin: false }), clientFrame(Opcode.Binary, "b")]),
      1002,
      "invalid_request",
    ],
    [
      "a close frame with an invalid code",
      clientFrame(Opcode.Close, Buffer.of(0, 1)),
      1002,
      "invalid_request",
    ],
    ["a length of 4 GiB", clientFrame(Opcode.Binary, "", { length: 2 ** 32 }), 1009, "payload_too_large"],
    [
      "a length of 2^53 - 1",
      clientFrame(Opcode.Binary, "", { length: Number.MAX_SAFE_INTEGER }),
      1009,
      "payload_too_large",
    ],
    [
      "a length above 2^53",
      clientFrame(Opcode.Binary, "", { length: 2n ** 53n + 1n }),
      1009,
      "payload_too_large",
    ],
    [
      "a huge length whose lower 32 bits are small",
      clientFrame(Opcode.Binary, "ab", { length: 2n ** 62n + 2n }),
      1009,
      "payload_too_large",
    ],
    [
      "a length with the highest bit, which must be 0 (RFC 6455, 5.2)",
      clientFrame(Opcode.Binary, "ab", { length: 2n ** 63n + 2n }),
      1009,
      "payload_too_large",
    ],
  ])("%s ends the connection", async (_name, frame, code, counted) => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    const ended = once((await served()).resume(), "end");
    raw.send(frame);
    expect(await closeCodeOn(raw)).toBe(code);
    await ended;
    expect(await host.metrics()).toContain(`jangada_refused_total{edge="http",code="${counted}"} 1`);
  });

  it("the start of a message is delivered before its end arrives, so nothing is buffered", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    raw.send(clientFrame(Opcode.Binary, "start", { length: 200 * 1024 * 1024 }));
    expect((await bytesFrom(await served(), 5)).toString()).toBe("start");
  });

  it("a message above the payload limit arrives unchanged", async () => {
    const { host, served } = await startServing();
    const socket = client(host);
    await once(socket, "open");
    const message = Buffer.alloc(limits.payloadBytesMax + 1024 * 1024, "abcdefg");
    socket.send(message);
    expect((await bytesFrom(await served(), message.length)).equals(message)).toBe(true);
  });
});

describe("resource limits", () => {
  it("a client that does not read causes backpressure, and gets everything once it reads", async () => {
    const { host, served } = await startServing();
    const socket = client(host);
    await once(socket, "open");
    socket.pause();
    const stream = await served();
    const chunk = Buffer.alloc(64 * 1024, 1);
    let written = 0;
    while (stream.writableLength < 1024 * 1024) {
      expect(stream.write(chunk)).toBe(false);
      written += chunk.length;
      await new Promise((resolve) => setImmediate(resolve));
    }
    let received = 0;
    socket.on("message", (data: Buffer) => {
      received += data.length;
    });
    socket.resume();
    await once(stream, "drain");
    stream.end();
    await once(socket, "close");
    expect(received).toBe(written);
  });

  it("a client is slowed down by backpressure while the server does not read", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    const stream = await served();
    stream.write("known");
    const message = clientFrame(Opcode.Binary, Buffer.alloc(64 * 1024));
    let sent = 0;
    while (raw.socket.writableLength < 1024 * 1024) {
      raw.send(message);
      sent += 64 * 1024;
      await new Promise((resolve) => setImmediate(resolve));
    }
    expect(stream.readableLength).toBeLessThanOrEqual(2 * 64 * 1024);
    let received = 0;
    stream.on("data", (bytes: Buffer) => {
      received += bytes.length;
    });
    while (received < sent) await once(stream, "data");
  });

  it("an unauthenticated client may send a large CONNECT in many messages", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    const piece = Buffer.alloc(8 * 1024, 5);
    for (let i = 0; i < 32; i += 1) raw.send(clientFrame(Opcode.Binary, piece));
    await bytesFrom(await served(), 32 * piece.length);
  });

  it("a client that floods pings gets no pile of pongs, but one for its last ping", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    const stream = await served();
    const pings = Array(20_000).fill(clientFrame(Opcode.Ping, "a".repeat(125)));
    raw.send(Buffer.concat([...pings, clientFrame(Opcode.Ping, "last")]));
    stream.resume();
    const text = await raw.until((all) => all.endsWith("last"));
    expect(framesIn(text).length).toBeLessThan(pings.length / 10);
  });

  it("an open WebSocket counts towards the socket limit of all protocols", async () => {
    const sockets = new SocketBudget(1);
    const { host, served } = await startServing({ sockets });
    const raw = await openUpgraded(host);
    const stream = await served();
    expect(sockets.take()).toBe(false);
    const closed = once(stream.resume(), "close");
    raw.close();
    await closed;
    while (host.httpServer.connectionsOpen > 0) await new Promise((resolve) => setImmediate(resolve));
    expect(sockets.take()).toBe(true);
  });
});

describe("closing", () => {
  it("a client's close code is echoed, and the data before it is delivered", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    raw.send(
      Buffer.concat([clientFrame(Opcode.Binary, "bye"), clientFrame(Opcode.Close, Buffer.of(3, 232))]),
    );
    const stream = await served();
    expect((await bytesFrom(stream, 3)).toString()).toBe("bye");
    expect(await closeCodeOn(raw)).toBe(1000);
    await raw.closed();
  });

  it("the server sends a close frame after its last data, and closes on the client's reply", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    const stream = await served();
    const closed = once(stream.resume(), "close");
    stream.end("last");
    expect(await closeCodeOn(raw)).toBe(1000);
    expect(framesIn(raw.text)[0]?.payload.toString()).toBe("last");
    raw.send(clientFrame(Opcode.Close, Buffer.of(3, 232)));
    await closed;
    await raw.closed();
  });

  it("destroying the stream closes the socket", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    (await served()).destroy();
    await raw.closed();
  });

  it("a socket reset closes the stream, and a later write causes no error", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    const stream = await served();
    const closed = new Promise((resolve) => stream.resume().once("close", resolve));
    raw.socket.resetAndDestroy();
    stream.write("into the void");
    await closed;
  });

  it("a stopping server sends close code 1001 (going away)", async () => {
    const { host, served } = await startServing();
    const raw = await openUpgraded(host);
    (await served()).resume();
    const stopped = host.httpServer.stop();
    expect(await closeCodeOn(raw)).toBe(1001);
    raw.send(clientFrame(Opcode.Close, Buffer.of(3, 233)));
    await stopped;
  });

  it("a stopping server disconnects a client that does not reply to the close frame", async () => {
    const { host } = await startServing();
    const raw = await openUpgraded(host);
    await host.httpServer.stop();
    await raw.closed();
  });
});
