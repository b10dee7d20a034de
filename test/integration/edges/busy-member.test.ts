/** Tests how long an edge waits for a member to accept the connection of a forwarded request. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { dialMember } from "../../../src/replica/feed/net/dial-member.ts";
import { edgeOf, started } from "./stage.ts";

/** Starts a proxy that passes each new connection on to the member after `state.delayMs`. */
async function slowProxy(member: { url: string }) {
  const state = { delayMs: 0 };
  const sockets: Socket[] = [];
  const { hostname, port } = new URL(member.url);
  const server = createServer(async (client) => {
    const upstream = connect(Number(port), hostname);
    for (const socket of [client, upstream]) sockets.push(socket.on("error", () => undefined));
    await delay(state.delayMs, undefined, { ref: false });
    client.pipe(upstream).pipe(client);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return { state, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

it("an edge waits beyond its usual two seconds for a member whose heartbeats arrive", async () => {
  const proxy = await slowProxy(await started());
  const edge = await edgeOf([proxy]);
  proxy.state.delayMs = 2_500;
  expect((await fetch(`${edge.url}/topics`)).status).toBe(200);
});

it.each([
  { member: "is silent", isAlive: false, questions: 1 },
  { member: "stays alive", isAlive: true, questions: 4 },
])("the wait ends if the member never accepts, and $member", async ({ isAlive, questions }) => {
  const proxy = await slowProxy(await started());
  proxy.state.delayMs = 600_000;
  let asked = 0;
  const dialed = dialMember(proxy.url, "request", null, 20, () => {
    asked += 1;
    return isAlive;
  });
  await expect(dialed).rejects.toThrow("there was no response in time");
  expect(asked).toBe(questions);
});
