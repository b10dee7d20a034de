/** Back ends that publish with the JavaScript client. */

import type { Jangada } from "../../../../clients/js/src/index.ts";
import type { Address } from "../../../lib/server.ts";
import { delay } from "../../../lib/support.ts";
import type { TcpProxy } from "../../../lib/tcp-proxy.ts";
import { sign, startChat } from "../chat.ts";
import { inOrder, stored, storedSoon, succeeded, times } from "../counting.ts";
import { type Program, type Stage, TIMEOUT_MS } from "../stage.ts";
import { bad, type Count, good } from "../verdict.ts";

export const PUBLISHING: Readonly<Record<string, Program>> = {
  "expired-session": expiredSession,
  "rate-limited-user": rateLimitedUser,
  "twenty-users": twentyUsers,
  "fresh-tokens": freshTokens,
  "custom-fetch": customFetch,
  "unawaited-order": unawaitedOrder,
};

const ROOM = "rooms/1";
const USERS = times(20, (index) => `user-${index}`);

/** One user's token function throws, and other users then publish to the same room. */
async function expiredSession(stage: Stage): Promise<Count[]> {
  const { http } = await startChat(stage);
  const say = await sharedClient(stage, http, USERS);
  void succeeded([say("expired")]);
  return [
    good("others' calls that succeed, of 20", await succeeded(USERS.map((user) => say(user, TIMEOUT_MS)))),
  ];
}

/** One user sends far more than the rate limit allows, and other users then publish to the same room. */
async function rateLimitedUser(stage: Stage): Promise<Count[]> {
  const { http, admin } = await startChat(stage);
  await admin.limits.set("@chat", { publishesPerSecond: 1 });
  const say = await sharedClient(stage, http, ["hasty", ...USERS]);
  void succeeded(times(25, () => say("hasty")));
  await delay(500);
  return [
    good("others' calls that succeed, of 20", await succeeded(USERS.map((user) => say(user, TIMEOUT_MS)))),
  ];
}

/** Twenty users publish while all responses are held back. Every message must be stored, so no publish may wait for another's response. */
async function twentyUsers(stage: Stage): Promise<Count[]> {
  const { http, admin } = await startChat(stage);
  const link = await stage.link(http);
  const say = await sharedClient(stage, link.address, USERS);
  link.pause("client");
  void succeeded(USERS.map((user) => say(user)));
  return [good("stored in one round trip, of 20", await storedSoon(admin, ROOM, USERS.length))];
}

/** The token function signs a new JWT for each call. */
async function freshTokens(stage: Stage): Promise<Count[]> {
  const { http, admin } = await startChat(stage);
  const link = await unevenLink(stage, http);
  return publishAndClose(stage.client(link.address, { token: () => sign("ana") }), admin);
}

/** The program gives the client a custom `fetch`, as an application does for tracing. */
async function customFetch(stage: Stage): Promise<Count[]> {
  const { http } = await stage.node();
  const link = await unevenLink(stage, http);
  const client = stage.client(link.address, { fetch: (url, init) => fetch(url, init) });
  return publishAndClose(client, stage.client(http));
}

/** An AI answer is published token by token without awaiting, while a page reads it. */
async function unawaitedOrder(stage: Stage): Promise<Count[]> {
  const { http } = await stage.node();
  const link = await unevenLink(stage, http);
  const client = stage.client(link.address);
  const page = await stage.client(http).subscribe(ROOM, { until: "end" });
  await publishNumbers(client, ROOM, 300);
  await client.publish(ROOM, "done", { end: true });
  return [
    good("delivered in order, of 300", await inOrder(page)),
    // Count request bytes instead of time. They show on any machine whether the client batches unawaited publishes.
    bad("request bytes per message", link.bytes.server / 300, { tolerance: 1 }),
  ];
}

/** Returns a link with 100 ms of latency. Its first connection stalls, as after a lost packet, so that later requests overtake the first. */
async function unevenLink(stage: Stage, to: Address): Promise<TcpProxy> {
  let connections = 0;
  const link = await stage.link(() => {
    connections += 1;
    if (connections > 1) return { to };
    let isStalled = true;
    setTimeout(() => {
      isStalled = false;
      link.resume();
    }, 500);
    return { to, isPaused: () => isStalled };
  }, 100);
  return link;
}

/** Publishes one burst and waits for it. Then publishes another, and closes the client at once. */
async function publishAndClose(client: Jangada, reader: Jangada): Promise<Count[]> {
  await publishNumbers(client, "rooms/first", 30);
  void publishNumbers(client, "rooms/last", 30);
  await client.close();
  return [
    good("stored in order, of 30", await inOrder(reader.history("rooms/first"))),
    good("stored by close(), of 30", await stored(reader, "rooms/last")),
  ];
}

function publishNumbers(client: Jangada, topic: string, count: number): Promise<number> {
  return succeeded(times(count, (index) => client.publish(topic, String(index))));
}

/**
 * Returns a function that publishes as a user, through one shared client. Each user's calls go through `as`, so that
 * they do not wait for those of other users.
 */
async function sharedClient(
  stage: Stage,
  http: Address,
  loggedIn: readonly string[],
): Promise<(user: string, timeoutMs?: number) => Promise<unknown>> {
  const tokens = new Map<string, string>();
  for (const user of loggedIn) tokens.set(user, await sign(user));
  const client = stage.client(http);
  return (user, timeoutMs = 60_000) =>
    client
      .as(() => tokens.get(user) ?? Promise.reject(new Error("the session has expired")))
      .publish(ROOM, `hello from ${user}`, { timeoutMs });
}
