/** Runs packet sequences against a scripted broker. Matching responses pass, and any others are reported. */
import { createServer, type Server } from "node:net";
import { afterEach, describe, expect, it } from "vitest";
import { packetOf, sequencesOf } from "../../../load/conformance/sequences/files.ts";
import { perform } from "../../../load/conformance/sequences/perform.ts";

let server: Server | undefined;
afterEach(() => server?.close());

/** Starts a fake broker that replies with `answers` in order, and then with PINGRESP. The word "end" makes it disconnect. */
async function brokerOf(answers: readonly string[]): Promise<number> {
  const left = [...answers];
  const started = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.on("data", () => {
      const next = left.shift() ?? "D0 00";
      socket.write(packetOf(next.replace("end", "")));
      if (next.endsWith("end")) socket.end();
    });
  });
  server = started;
  await new Promise<void>((resolve) => started.listen(0, "127.0.0.1", resolve));
  return (started.address() as { port: number }).port;
}

async function result(messages: readonly object[], answers: readonly string[], traits: object = {}) {
  const text = JSON.stringify([{ group: "g", ver: 4, ...traits, tests: [{ name: "t", msgs: messages }] }]);
  const port = await brokerOf(answers);
  const [sequence] = sequencesOf("file.json", text);
  return perform(sequence!, { address: { host: "127.0.0.1", port }, patienceMs: 300, clientId: "c" });
}

const CONNACK = "20 r2 00 00";
const SUBSCRIBE = { type: "send", payload: "82 r6 m1 s1 'p' 01" };
const open = { expect_disconnect: false };

describe("a packet sequence passes with", () => {
  it.each<[string, object[], string[], object]>([
    [
      "exactly the expected responses",
      [SUBSCRIBE, { type: "recv", payload: "90 r3 m1 01" }],
      [CONNACK, "90 r3 m1 01"],
      open,
    ],
    ["a connection that is closed as expected", [SUBSCRIBE], [CONNACK, "end"], {}],
    [
      "a DISCONNECT before the close that the file omits",
      [SUBSCRIBE],
      ["20 r3 00 00 00", "E0 r1 82 end"],
      { ver: 5 },
    ],
    [
      "a PUBACK that overtakes the delivery of the same message",
      [
        { type: "send", payload: "32 r5 s1 'p' m2" },
        { type: "recv", payload: "32 r5 s1 'p' m1" },
        { type: "recv", payload: "40 r2 m2" },
      ],
      [CONNACK, "40 r2 m2 32 r5 s1 'p' m77"],
      open,
    ],
  ])("%s", async (_, messages, answers, traits) => {
    expect(await result(messages, answers, traits)).toBeNull();
  });
});

describe("a packet sequence fails with", () => {
  it.each<[string, object[], string[], object, RegExp]>([
    ["a refused CONNECT", [], ["20 r2 00 05"], open, /CONNACK: received 20 0005/],
    [
      "a different response",
      [SUBSCRIBE, { type: "recv", payload: "90 r3 m1 01" }],
      [CONNACK, "90 r3 m1 80"],
      open,
      /received 90 000180, not 90 000101/,
    ],
    [
      "no response",
      [SUBSCRIBE, { type: "recv", payload: "90 r3 m1 01" }],
      [CONNACK, ""],
      open,
      /received nothing/,
    ],
    [
      "a connection that stays open but should close",
      [SUBSCRIBE],
      [CONNACK, ""],
      {},
      /received nothing, not the end/,
    ],
    [
      "a connection that closes but should stay open",
      [SUBSCRIBE],
      [CONNACK, "end"],
      open,
      /the connection closed/,
    ],
    ["an extra packet", [SUBSCRIBE], [CONNACK, "90 r3 m1 01 90 r3 m1 01"], open, /received 90/],
    [
      "publishes in another order",
      [SUBSCRIBE, { type: "recv", payload: "30 r4 s1 'p' 31" }, { type: "recv", payload: "30 r4 s1 'p' 32" }],
      [CONNACK, "30 r4 s1 'p' 32 30 r4 s1 'p' 31"],
      open,
      /received 30 00017032, not 30 00017031/,
    ],
  ])("%s", async (_, messages, answers, traits, complaint) => {
    expect(await result(messages, answers, traits)).toMatch(complaint);
  });
});
