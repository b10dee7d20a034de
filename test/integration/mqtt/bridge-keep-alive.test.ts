/** Tests that a bridge on a slow link stays connected when the PINGRESP is delayed behind a backlog of messages. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { generate, parser } from "mqtt-packet";
import { expect, it } from "vitest";
import { startTestNode } from "../../support/test-node.ts";

/** The number of messages. Sending them all takes longer than the keep-alive timeout of 1.5 seconds. */
const MESSAGES = 20;
const GAP_MS = 100;

it("a bridge stays connected while messages arrive, even without a PINGRESP", async ({ onTestFinished }) => {
  let [connections, acknowledged] = [0, 0];
  const broker = createServer((socket) => {
    connections += 1;
    const send = (): boolean =>
      socket.write(
        generate({
          cmd: "publish",
          topic: "a",
          payload: "",
          qos: 1,
          messageId: acknowledged + 1,
          dup: false,
          retain: false,
        }),
      );
    const packets = parser().on("packet", ({ cmd, messageId = 0 }) => {
      if (cmd === "connect") socket.write(generate({ cmd: "connack", returnCode: 0, sessionPresent: false }));
      if (cmd === "subscribe") socket.write(generate({ cmd: "suback", messageId, granted: [1] }));
      if (cmd === "puback") acknowledged += 1;
      if (cmd === "subscribe" || (cmd === "puback" && acknowledged < MESSAGES)) setTimeout(send, GAP_MS);
    });
    socket.on("data", (bytes: Buffer) => packets.parse(bytes)).on("error", () => undefined);
  });
  await once(broker.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void broker.close());
  const node = await startTestNode();
  onTestFinished(() => node.close());
  const to = `mqtt://127.0.0.1:${(broker.address() as AddressInfo).port}`;
  const made = await fetch(`${node.url}/consumers/slow`, {
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ to, in: ["a"], protocol: "3.1.1", keepAliveSeconds: 1 }),
  });
  expect(made.status).toBe(201);
  await expect.poll(() => acknowledged).toBeGreaterThanOrEqual(MESSAGES);
  expect(connections).toBe(1);
});
