/** Programs whose publishes wait in the JavaScript client, and must keep their author and their place. */

import type { Jangada } from "../../../../clients/js/src/index.ts";
import { delay, waitUntil } from "../../../lib/support.ts";
import { sign, startChat } from "../chat.ts";
import { inOrder, stored, succeeded, times } from "../counting.ts";
import { type Action, startProxy } from "../http-proxy.ts";
import { type Program, type Stage, TIMEOUT_MS } from "../stage.ts";
import { bad, type Count, good } from "../verdict.ts";

export const WRITE_QUEUE: Readonly<Record<string, Program>> = {
  "new-user-while-waiting": (stage) => changeOfUser(stage, "reset"),
  "new-user-after-lost-response": (stage) => changeOfUser(stage, "lose-response"),
  "slow-token-renewal": slowTokenRenewal,
  "recovered-proxy": recoveredProxy,
};

const ROOM = "rooms/1";

/**
 * Ana's publish meets `fault`, and then finds no node. She logs out, Bia logs in, and the node comes back. The
 * message must be stored once as Ana's, or else the call must fail.
 */
async function changeOfUser(stage: Stage, fault: Action): Promise<Count[]> {
  const { http, admin } = await startChat(stage);
  const [ana, bia] = [await sign("ana"), await sign("bia")];
  let token = ana;
  let attempts = 0;
  const proxy = await startProxy(stage, http, () => {
    attempts += 1;
    if (token === bia) return "forward";
    return attempts === 1 ? fault : "reset";
  });
  const client = stage.client(proxy.address, { token: () => token });
  const call = succeeded([client.publish(ROOM, "from Ana", { timeoutMs: 30_000 })]);
  if (!(await waitUntil(() => attempts >= 2, TIMEOUT_MS))) throw new Error("the publish was not retried");
  token = bia;
  client.reauthenticate();
  const resolved = await call;
  const copies = await stored(admin, ROOM);
  const asBia = await publishedBy(admin, "bia");
  return [
    bad("stored as Bia's", asBia, { required: 0 }),
    bad("duplicates", Math.max(0, copies - 1), { required: 0 }),
    bad("resolved but not stored", Math.max(0, resolved - copies), { required: 0 }),
  ];
}

async function publishedBy(reader: Jangada, user: string): Promise<number> {
  let count = 0;
  if ((await stored(reader, ROOM)) === 0) return count;
  for await (const { publisher } of reader.history(ROOM, { publisher: true })) {
    if (!publisher) throw new Error("a message has no recorded publisher");
    if (publisher.user === user) count += 1;
  }
  return count;
}

/** One user publishes ten retained values without awaiting. The token function is slow once, to renew the token. */
async function slowTokenRenewal(stage: Stage): Promise<Count[]> {
  const { http, admin } = await startChat(stage);
  const token = await sign("ana");
  let calls = 0;
  const client = stage.client(http, {
    token: async () => {
      calls += 1;
      if (calls === 1) await delay(900);
      return token;
    },
  });
  await succeeded(times(10, (value) => client.publish(ROOM, String(value), { retain: true })));
  return [
    good("stored in order, of 10", await inOrder(admin.history(ROOM)), { required: 10 }),
    good("retained value, of 9", Number((await admin.retained(ROOM))?.text()), { required: 9 }),
  ];
}

/**
 * A proxy responds with 502 for 20 seconds, while a publish to each of 20 topics is retried. Once it has
 * recovered, the program publishes to each topic with a timeout that is shorter than the older calls' backoff.
 */
async function recoveredProxy(stage: Stage): Promise<Count[]> {
  const { http } = await stage.node();
  let action: Action = "bad-gateway";
  const client = stage.client((await startProxy(stage, http, () => action)).address);
  const publishAll = (text: string, timeoutMs: number): Promise<number> =>
    succeeded(times(20, (index) => client.publish(`sensors/${index}`, text, { timeoutMs })));
  const older = publishAll("during the outage", 60_000);
  await delay(20_000);
  action = "forward";
  return [
    good("new calls that succeed, of 20", await publishAll("after the outage", 3_000), { required: 20 }),
    good("older calls that succeed, of 20", await older, { required: 20 }),
  ];
}
