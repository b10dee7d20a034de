/** Tests that the client stores each publish once and in order when the leader of a three-node cluster is killed. */
import { expect, it, onTestFinished } from "vitest";
import { Jangada, type PublishOptions } from "../../../clients/js/src/index.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { numbers } from "./controlled-network.ts";

const MESSAGES = 2_500;
const KINDS: Readonly<Record<string, (nth: number) => PublishOptions>> = {
  plain: () => ({}),
  keyed: (nth) => ({ idempotencyKey: `key ${nth}` }),
  expiring: (nth) => ({ expiresSeconds: 3_600 + nth }),
};

it("publishes that are not awaited are stored once and in call order when the leader is killed", async () => {
  const testbed = new LoopbackTestbed(testDirectory("publish-failover"));
  const cluster = await autoClose(Cluster.start({ size: 3, testbed }));
  const leader = await cluster.leader();
  const follower = await cluster.follower();
  const streams = [leader, follower].flatMap((first) =>
    Object.entries(KINDS).map(([kind, optionsOf]) => ({ first, optionsOf, topic: `${first.id}/${kind}` })),
  );
  const ready = streams.map(() => Promise.withResolvers<void>());
  const allReady = Promise.all(ready.map(({ promise }) => promise));
  const killed = allReady.then(() => leader.kill());

  await Promise.all(
    streams.map(async ({ first, optionsOf, topic }, stream) => {
      let posts = 0;
      const urls = cluster.nodes.map(({ http }) => `http://${http.host}:${http.port}`);
      const client = new Jangada(urls, {
        token: "token",
        // The leader is killed during each client's second batch. A client of the leader loses the response to a
        // committed batch. A client of the follower sends its batch while the follower still forwards to the dead
        // leader.
        async fetch(url, init) {
          if (init.method !== "POST" || ++posts !== 2) return fetch(url, init);
          url.host = `${first.http.host}:${first.http.port}`;
          if (first === leader) await (await fetch(url, init)).text();
          ready[stream]?.resolve();
          await (first === leader ? killed : allReady);
          if (first === leader) throw new Error("the connection was reset");
          return fetch(url, init);
        },
      });
      onTestFinished(() => client.close({ timeoutMs: 0 }));
      const results = await Promise.all(
        numbers(MESSAGES).map((text, nth) => client.publish(topic, text, optionsOf(nth))),
      );
      const stored: string[] = [];
      for await (const message of client.history(topic)) stored.push(`${message.text()} ${message.id}`);
      expect(stored, topic).toEqual(results.map(({ id }, nth) => `${nth} ${id}`));
    }),
  );
  expect(leader.running).toBe(false);
});
