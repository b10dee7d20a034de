import { once } from "node:events";
import { text } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { dialNode, PrivatePort } from "../../../src/node/workers/private-port.ts";

it("the private port accepts only connections with its secret, and loses no data after the handshake", async () => {
  const taken: unknown[] = [];
  const port = new PrivatePort((purpose, socket) => {
    taken.push([purpose, socket.remoteAddress]);
    socket.once("data", (bytes) => socket.end(bytes)).resume();
  });
  onTestFinished(() => port.close());
  const address = await port.open();

  await once((await dialNode({ ...address, secret: "0".repeat(64) }, "feed")).resume(), "close");
  const socket = await dialNode(address, "edge", "2001:db8::7");
  socket.write("hello");

  expect(await text(socket)).toBe("hello");
  expect(taken).toEqual([["edge", "2001:db8::7"]]);
});
