/** Tests that the leader does not append a peer's proposal to the Raft log if the proposal cannot be decoded. */

import { connect, type Socket } from "node:net";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import {
  encodeFrame,
  encodeLinkFrame,
  FrameDecoder,
  WireKind,
} from "../../../cluster/transport/frame-codec.ts";
import { DialerHandshake } from "../../../cluster/transport/handshake.ts";
import { EnvelopeEncoder } from "../../../src/commands/encode.ts";
import { eventually } from "../../support/eventually.ts";
import { seededBytes } from "../../support/seeded-random.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";

const PEER = { singleNode: true, peerHost: "127.0.0.1", peerPort: 0 };

let node: TestNode;
const sockets: Socket[] = [];

beforeEach(async () => {
  node = await startTestNode(PEER);
});

afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  await node.close();
});

/** Encodes a proposal with one publish to the topic `a`. */
function envelope(payload: string): Buffer {
  const encoder = new EnvelopeEncoder(0);
  encoder.begin("2", 1);
  encoder.add(publishOf("a", payload));
  return Buffer.from(encoder.finish(1, Date.now()));
}

/** Connects to the node's peer port, pretending to be a new member. `isIn` says whether the node accepted the handshake. */
async function enter(
  clusterId: string,
): Promise<{ readonly socket: Socket; readonly clusterId: string; readonly isIn: boolean }> {
  const peer = node.node.peer ?? "";
  const socket = connect({ host: "127.0.0.1", port: Number(peer.slice(peer.lastIndexOf(":") + 1)) });
  sockets.push(socket);
  const self = {
    id: "2",
    clusterId,
    tag: "tag",
    processId: "p",
    address: "127.0.0.1:2",
    secret: new Uint8Array(0),
  };
  const handshake = new DialerHandshake(self, "1", "entries");
  const decoder = new FrameDecoder(1_000_000);
  let met = "";
  let verdict: string | null = null;
  socket.on("error", () => undefined);
  socket.on("data", (chunk: Buffer) => {
    decoder.push(chunk);
    for (let frame = decoder.next(); frame !== null; frame = decoder.next()) {
      if (frame.kind === WireKind.Verdict) verdict = handshake.verdict(frame.content)?.code ?? "";
      if (frame.kind !== WireKind.Challenge) continue;
      const answer = handshake.respond(frame.content);
      met = answer?.peer.clusterId ?? "";
      socket.write(encodeLinkFrame(WireKind.Proof, answer?.proof ?? new Uint8Array(0)));
    }
  });
  socket.write(encodeLinkFrame(WireKind.Hello, handshake.hello));
  await until(() => verdict !== null);
  return { socket, clusterId: met, isIn: verdict === "" };
}

async function member(): Promise<Socket> {
  const { clusterId } = await enter("");
  const { socket, isIn } = await enter(clusterId);
  expect(isIn).toBe(true);
  return socket;
}

const frame = (payload: Uint8Array): Buffer =>
  Buffer.concat(encodeFrame({ kind: "proposal", group: 0, payload }).parts);

/** Returns the payloads stored in the topic `a`. */
async function texts(): Promise<unknown> {
  const response = await fetch(`${node.url}/topics/a/messages`);
  if (response.status === 404) return [];
  const { messages } = (await response.json()) as { readonly messages: { readonly payload: string }[] };
  return messages.map(({ payload }) => payload);
}

describe("a peer's proposal", () => {
  const whole = envelope("from a peer");
  it.each<[string, Uint8Array]>([
    ["empty", new Uint8Array(0)],
    ["one byte", new Uint8Array([1])],
    ["random bytes", seededBytes(300)],
    ["a truncated envelope", whole.subarray(0, -1)],
    ["an envelope with trailing bytes", Buffer.concat([whole, new Uint8Array(1)])],
    ["an envelope of a later release", Buffer.concat([new Uint8Array([200]), whole.subarray(1)])],
  ])(
    "that is %s is not applied, and the node keeps working, also after a restart",
    async (_what, payload) => {
      const socket = await member();
      socket.write(frame(payload));
      socket.write(frame(whole));
      await eventually(async () => expect(await texts()).toEqual(["from a peer"]));
      await node.stop();
      node = await startTestNode({ ...PEER, dataDir: node.dataDir });
      expect(await texts()).toEqual(["from a peer"]);
    },
  );
});
