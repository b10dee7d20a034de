/** Tests that a WebSocket is read only as fast as the MQTT server takes its bytes. */
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import { connect, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { afterEach, expect, it, onTestFinished } from "vitest";
import { WebSocketServer } from "ws";
import { acceptWebSocket } from "../../../src/protocols/http/server/websocket-stream.ts";
import { clientFrame, Opcode, serverFrames } from "../../support/websocket-frames.ts";
import { bytesFrom } from "../../support/websocket-host.ts";

const CHUNK_BYTES = 64 * 1024;

let server: Server;
let client: Socket;
afterEach(() => {
  client.destroy();
  server.close();
});

/** Opens a connection, and returns the server's stream and socket. `client` is the raw socket at the other end. */
async function open(): Promise<{ readonly stream: Duplex; readonly socket: Socket }> {
  server = createServer();
  const webSockets = new WebSocketServer({ noServer: true });
  const made = new Promise<{ stream: Duplex; socket: Socket }>((resolve) => {
    server.on("upgrade", (request, _socket, head) => {
      const { socket } = request;
      const options = { socket, head, closeCode: () => 1000, onRefused: (): void => undefined };
      acceptWebSocket(webSockets, request, options, (stream) => resolve({ stream, socket }));
    });
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  client = connect(typeof address === "object" && address !== null ? address.port : 0, "127.0.0.1");
  client.write(
    "GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n" +
      "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
  );
  const both = await made;
  onTestFinished(() => void both.socket.destroy());
  expect(String(await once(client, "data"))).toContain(" 101 ");
  client.removeAllListeners("data").pause();
  return both;
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

it("a large message is not read further than the server has taken it", async () => {
  const { stream, socket } = await open();
  const message = Buffer.alloc(64 * CHUNK_BYTES, "abc");
  client.write(clientFrame(Opcode.Binary, message));
  while (!socket.isPaused()) await turn();
  await turn();
  expect(socket.bytesRead).toBeLessThan(5 * CHUNK_BYTES);
  expect((await bytesFrom(stream, message.length)).equals(message)).toBe(true);
});

it("what a paused socket has received is delivered although the connection breaks", async () => {
  const { stream, socket } = await open();
  client.write(clientFrame(Opcode.Binary, Buffer.alloc(stream.readableHighWaterMark)));
  while (!socket.isPaused()) await turn();
  const last = clientFrame(Opcode.Binary, "last");
  client.write(last);
  while (socket.readableLength < last.length) await turn();
  socket.destroy();
  await once(socket, "close");
  expect(Buffer.concat(await stream.toArray()).toString()).toMatch(/^\0+last$/);
});

it("a rejected client gets a close frame even while reading from it is paused", async () => {
  const { stream, socket } = await open();
  client.write(clientFrame(Opcode.Binary, Buffer.alloc(3 * CHUNK_BYTES), { length: 1024 * 1024 }));
  while (!socket.isPaused()) await turn();
  stream.end();
  const [close] = serverFrames(await bytesFrom(client, 4));
  expect([close?.opcode, close?.payload.readUInt16BE(0)]).toEqual([Opcode.Close, 1000]);
});
