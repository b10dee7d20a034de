/** Tests impostors at a peer's address. A node must neither trust them nor wait long for them. */

import { createServer, type Server, type Socket } from "node:net";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import {
  encodeLinkFrame,
  FrameDecoder,
  type WireFrame,
  WireKind,
} from "../../../../cluster/transport/frame-codec.ts";
import { AcceptorHandshake } from "../../../../cluster/transport/handshake.ts";
import { acceptTls, bindingOf } from "../../../../cluster/transport/peer-tls.ts";
import { freePort } from "../../../../load/lib/support.ts";
import { makePeer, pause, type TestPeer } from "../../../support/tcp-nodes.ts";
import { until } from "../../../support/until.ts";

let server: Server;
let port: number;
let sockets: Socket[];
let one: TestPeer;

beforeEach(async () => {
  sockets = [];
  server = createServer((socket) => {
    sockets.push(socket);
    socket.on("error", () => undefined);
    acceptTls(socket, (inside) =>
      server.emit(
        "inside",
        inside.on("error", () => undefined),
      ),
    );
  });
  port = await freePort();
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  one = makePeer("1");
  one.transport.setPeers(new Map([["2", [`127.0.0.1:${port}`]]]));
});

async function vanish(): Promise<void> {
  for (const socket of sockets) socket.destroy();
  await new Promise<void>((resolve) => server.close(() => resolve()));
}

afterEach(async () => {
  await one.transport.stop();
  if (server.listening) await vanish();
});

/** Sets the impostor's reaction to each frame that it receives. */
function onFrames(react: (socket: Socket, frame: WireFrame) => void): void {
  server.on("inside", (socket: Socket) => {
    const decoder = new FrameDecoder(4_096);
    socket.on("data", (chunk: Buffer) => {
      decoder.push(chunk);
      for (let frame = decoder.next(); frame !== null; frame = decoder.next()) react(socket, frame);
    });
  });
}

/** Returns the challenge that the real peer would send if it had this secret. */
function challengeFor(socket: Socket, hello: WireFrame, secret: Uint8Array): Buffer {
  const self = {
    id: "2",
    clusterId: "c",
    processId: "p",
    tag: "tag-2",
    address: "127.0.0.1:2",
    secret,
    binding: bindingOf(socket),
  };
  return encodeLinkFrame(WireKind.Challenge, new AcceptorHandshake(self).challenge(hello.content));
}

function verdict(code: string): Buffer {
  const bytes = Buffer.concat([Buffer.from(JSON.stringify({ code, text: "really" })), Buffer.alloc(32)]);
  return encodeLinkFrame(WireKind.Verdict, bytes);
}

const SECRET = new TextEncoder().encode("a secret");

describe("at a peer's address", () => {
  test.each<[string, () => void]>([
    ["a web server", () => onFrames((socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n"))],
    ["a server that closes the connection", () => onFrames((socket) => socket.destroy())],
    ["a silent server", () => onFrames(() => undefined)],
    [
      "a server that sends an unsolicited refusal",
      () => onFrames((socket) => socket.write(verdict("member_removed"))),
    ],
    ["a server that sends an unsolicited acceptance", () => onFrames((socket) => socket.write(verdict("")))],
    [
      "a server that knows the secret but signs no verdict",
      () =>
        onFrames((socket, frame) => {
          const isHello = frame.kind === WireKind.Hello;
          socket.write(isHello ? challengeFor(socket, frame, SECRET) : verdict("member_wiped"));
        }),
    ],
  ])("%s is not trusted, and the real peer is reached once it listens", async (_name, impersonate) => {
    impersonate();
    await one.transport.start();
    await until(() => sockets.length >= 3);
    await pause(100);
    expect(one.refused).toEqual([]);
    expect(one.met).toEqual([]);
    await vanish();
    const two = makePeer("2", { port });
    await two.transport.start();
    await until(() => one.met.length >= 3);
    await two.transport.stop();
  });

  test("a server with another secret is reported as peer_unauthorized, and is sent no proof", async () => {
    const kinds: number[] = [];
    onFrames((socket, frame) => {
      kinds.push(frame.kind);
      socket.write(challengeFor(socket, frame, new Uint8Array(0)));
    });
    await one.transport.start();
    await until(() => one.refused.length > 0);
    await pause(50);
    expect(one.refused[0]?.code).toBe("peer_unauthorized");
    expect(new Set(kinds)).toEqual(new Set([WireKind.Hello]));
  });

  test("a server that trickles bytes is disconnected after the handshake timeout", async () => {
    await one.transport.stop();
    one = makePeer("1", { timings: { handshakeMs: 100, connectMs: 100 } });
    one.transport.setPeers(new Map([["2", [`127.0.0.1:${port}`]]]));
    let hungUp = 0;
    server.on("inside", (socket: Socket) => {
      const timer = setInterval(() => socket.write(Buffer.from([1])), 20);
      socket.on("data", () => undefined);
      socket.on("close", () => {
        clearInterval(timer);
        hungUp += 1;
      });
      socket.write(Buffer.from([0, 4, 0, 0]));
    });
    await one.transport.start();
    await until(() => hungUp >= 3);
  });

  test("a refused connection is logged as one warning", async () => {
    await vanish();
    await one.transport.start();
    await until(() => one.warnings.length > 0);
    await pause(300);
    expect(one.warnings).toEqual(["a peer cannot be reached; the node keeps trying to connect"]);
  });

  test("refused connections to two peers are logged for each peer", async () => {
    await vanish();
    await one.transport.stop();
    const unreached = new Set<unknown>();
    one = makePeer("1", { onWarning: (facts) => unreached.add("peer" in facts ? facts.peer : undefined) });
    const addresses = [`127.0.0.1:${port}`];
    one.transport.setPeers(
      new Map([
        ["2", addresses],
        ["3", addresses],
      ]),
    );
    await one.transport.start();
    await until(() => unreached.size === 2);
  });
});
