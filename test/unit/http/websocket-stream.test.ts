/** Tests the limits on reading from a WebSocket client before it is authenticated, which is until the server first writes to it. */
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import { connect, type Socket } from "node:net";
import { afterEach, expect, it, onTestFinished } from "vitest";
import { WebSocketServer } from "ws";
import { limits } from "../../../src/base/limits/limits.js";
import { WebSocketStream } from "../../../src/protocols/http/server/websocket-stream.js";
import { clientFrame, Opcode, serverFrames } from "../../support/websocket-frames.js";
import { bytesFrom } from "../../support/websocket-host.js";

const CHUNK_BYTES = 64 * 1024;

let server: Server;
let client: Socket;
afterEach(() => {
  client.destroy();
  server.close();
});

/** Opens a connection, and returns the server's stream and socket. `client` is the raw socket at the other end. */
async function open(): Promise<{ readonly stream: WebSocketStream; readonly socket: Socket }> {
  server = createServer();
  const webSockets = new WebSocketServer({ noServer: true, maxPayload: limits.webSocketMessageBytesMax });
  const made = new Promise<{ stream: WebSocketStream; socket: Socket }>((resolve) => {
    server.on("upgrade", (request, _socket, head) => {
      const { socket } = request;
      webSockets.handleUpgrade(request, socket, head, (webSocket) => {
        const onRefused = (): void => undefined;
        const stream = new WebSocketStream({ webSocket, socket, closeCode: () => 1000, onRefused });
        resolve({ stream, socket });
      });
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

it("a WebSocket message over the CONNECT size limit pauses reading until the server has responded", async () => {
  const { stream, socket } = await open();
  const message = Buffer.alloc(limits.webSocketMessageBytesMax, 3);
  const whole = bytesFrom(stream, message.length);
  client.write(clientFrame(Opcode.Binary, message));
  while (!socket.isPaused()) await turn();
  await turn();
  expect(socket.bytesRead).toBeGreaterThan(limits.connectPacketBytesMax);
  expect(socket.bytesRead).toBeLessThan(2 * limits.connectPacketBytesMax + 3 * CHUNK_BYTES);
  stream.write("CONNACK");
  expect((await whole).equals(message)).toBe(true);
});

it("small WebSocket fragments that add up to more than the CONNECT size limit pause reading", async () => {
  const { stream, socket } = await open();
  stream.resume();
  const fragment = clientFrame(Opcode.Continuation, Buffer.alloc(1_000), { fin: false });
  client.write(clientFrame(Opcode.Binary, "", { fin: false }));
  client.write(Buffer.concat(Array.from({ length: 1_000 }, () => fragment)));
  while (!socket.isPaused()) await turn();
  expect(socket.bytesRead).toBeLessThan(2 * limits.connectPacketBytesMax + 3 * CHUNK_BYTES);
});

it("small, complete WebSocket messages never pause reading, however many arrive", async () => {
  const { stream, socket } = await open();
  const message = clientFrame(Opcode.Binary, Buffer.alloc(CHUNK_BYTES));
  for (let i = 0; i < 32; i += 1) client.write(message);
  await bytesFrom(stream, 32 * CHUNK_BYTES);
  expect(socket.bytesRead).toBeGreaterThan(32 * CHUNK_BYTES);
});

it("a rejected client gets a close frame even while reading from it is paused", async () => {
  const { stream, socket } = await open();
  stream.resume();
  client.write(clientFrame(Opcode.Binary, Buffer.alloc(CHUNK_BYTES), { length: 1024 * 1024 }));
  client.write(Buffer.alloc(2 * CHUNK_BYTES));
  while (!socket.isPaused()) await turn();
  stream.end();
  const [close] = serverFrames(await bytesFrom(client, 4));
  expect([close?.opcode, close?.payload.readUInt16BE(0)]).toEqual([Opcode.Close, 1000]);
});
