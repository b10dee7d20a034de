/** Tests how the writes of a busy HTTP client wait for their turns, and how a rate limit charges its batches. */
import { connect } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { as, ask, closedHost, grant, limit, openHost, user } from "./access/closed-host.ts";

const post = (body: string): string =>
  `POST /topics/a/messages HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`;

async function busyHost() {
  const host = await openHost();
  host.broker.turns.stop();
  const socket = connect(host.port, "127.0.0.1").setEncoding("utf8");
  onTestFinished(() => void socket.destroy());
  let text = "";
  socket.on("data", (chunk) => (text += chunk));
  return {
    ...host,
    socket,
    statuses: () => Array.from(text.matchAll(/HTTP\/1.1 (\d+)/g), ([, status]) => Number(status)),
    stored: () => host.broker.publishes.map(({ messages }) => String(messages[0]!.payload)),
    waits: () => expect.poll(() => host.broker.turns.waiting).toBe(1),
  };
}

it("pipelined publishes that wait for their turns keep their order", async () => {
  const { broker, socket, statuses, stored, waits } = await busyHost();
  socket.write(post("1") + post("2"));
  await waits();
  expect(stored()).toEqual([]);
  broker.turns.resume();
  socket.write(post("3"));
  await expect.poll(statuses).toEqual([201, 201, 201]);
  expect(stored()).toEqual(["1", "2", "3"]);
});

it("a publish that has waited as long as a commit may take is refused, and never stored", async () => {
  const { broker, clock, socket, statuses, stored, waits } = await busyHost();
  socket.write(post("1"));
  await waits();
  clock.advance(limits.submitTimeoutMs);
  await expect.poll(statuses).toEqual([503]);
  broker.turns.resume();
  socket.write(post("2"));
  await expect.poll(statuses).toEqual([503, 201]);
  expect(stored()).toEqual(["2"]);
});

it("a transaction waits for its turn too", async () => {
  const { broker, url, waits } = await busyHost();
  const response = ask(url, "POST /transactions", {}, { publish: [{ topic: "a", payload: "1" }] });
  await waits();
  broker.turns.resume();
  expect((await response).status).toBe(201);
});

it("a waiting publish is refused if its permission is revoked meanwhile", async () => {
  const host = await closedHost([user("ann"), grant("ann", "write", "a")]);
  host.broker.turns.stop();
  const response = ask(host.url, "POST /topics/a/messages", as("ann"), 1);
  await expect.poll(() => host.broker.turns.waiting).toBe(1);
  await host.admin("DELETE /access/grants?to=ann&rights=write&filter=a");
  host.broker.turns.resume();
  expect((await response).status).toBe(403);
});

it("of several batches that arrive together, a rate limit accepts only what fits, and one that exceeds it", async () => {
  const host = await closedHost([
    user("ann"),
    grant("ann", "write", "a"),
    limit("ann", { publishesPerSecond: 10 }),
  ]);
  const body = "1\n".repeat(1_000);
  const head = `POST /topics/a/messages HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${as("ann").authorization}\r\nContent-Type: application/x-ndjson\r\nExpect: 100-continue\r\nContent-Length: ${body.length}\r\n\r\n`;
  const sockets = Array.from({ length: 4 }, () => connect(host.port, "127.0.0.1").setEncoding("utf8"));
  onTestFinished(() => sockets.forEach((socket) => void socket.destroy()));
  const exchange = (text: string): Promise<string[]> =>
    Promise.all(
      sockets.map((socket) => {
        socket.write(text);
        return new Promise<string>((resolve) =>
          socket.once("data", (it) => resolve(String(it).slice(9, 12))),
        );
      }),
    );
  expect(await exchange(head)).toEqual(["100", "100", "100", "100"]);
  expect((await exchange(body)).sort()).toEqual(["201", "429", "429", "429"]);
});
