/** Tests bridges in the built program, including when the cluster loses its majority or is restored from a backup. */
import { expect, it } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { until } from "../../support/until.ts";
import { urlOf } from "../access/matrix-stage.ts";
import { nodeIn, said } from "../backup/support.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { Api } from "../consumers/api.ts";
import { PlayedBroker } from "./brokers.ts";
import { CONNECTED } from "./support.ts";

it("a bridge acknowledges an incoming message only after a majority of the nodes has stored it", async () => {
  const directory = testDirectory("bridge");
  const cluster = await autoClose(Cluster.start({ size: 2, testbed: new LoopbackTestbed(directory) }));
  const other = await PlayedBroker.start();
  const api = new Api(urlOf(cluster.node(1), ""));
  // A new cluster accepts consumers only after its nodes have agreed on the cluster version.
  await eventually(() => api.add("up", { to: other.url, in: ["down/#"] }));
  await api.shows("up", CONNECTED);
  await until(() => other.openConnections === 1);
  const follower = await cluster.follower();

  follower.pause();
  other.publish(7, "down/a", "1");
  // Without a majority the leader steps down and closes the bridge's connection.
  await until(() => other.openConnections === 0);
  expect(other.got("puback")).toEqual([]);

  follower.resume();
  // Like a real broker, the mock resends the message on each new connection.
  for (let seen = other.got("subscribe").length; other.got("puback").length === 0; seen += 1) {
    await until(() => other.got("subscribe").length > seen || other.got("puback").length > 0);
    other.publish(7, "down/a", "1", { dup: true });
  }
  expect((await api.do("GET /topic/messages?topic=down/a")).messages[0]).toMatchObject({ payload: "1" });
});

it("the bundled program can bridge over WebSocket", async () => {
  const directory = testDirectory("bridge");
  const cluster = await autoClose(Cluster.start({ size: 1, testbed: new LoopbackTestbed(directory) }));
  const other = await nodeIn(emptyFolder());
  const api = new Api(urlOf(cluster.node(1), ""));
  await eventually(() => api.add("up", { to: `ws://127.0.0.1:${other.httpPort}/mqtt` }));
  await api.publish("up/a", "1");
  await api.shows("up", { ...CONNECTED, done: 1 });
});

it("a bridge restored from a backup starts paused, so it does not take over the original's session", async () => {
  const dir = emptyFolder();
  const other = await PlayedBroker.start();
  const original = await nodeIn(`${dir}/old`);
  await new Api(original.url).add("up", { to: other.url, username: "ann", password: "sesame" });
  await new Api(original.url).shows("up", CONNECTED);
  await said(`backup ${dir}/b --url ${original.url}`);
  await said(`restore ${dir}/b --data-dir ${dir}/new`);
  const copy = new Api((await nodeIn(`${dir}/new`)).url);
  await copy.publish("up/a", "1");
  expect(await copy.show("up")).toMatchObject({ state: "paused", lag: 1, link: { connected: false } });
  await original.stop();
  expect(other.got("connect")).toHaveLength(1);
  await copy.do("PATCH /consumers/up", { paused: false });
  await copy.shows("up", { ...CONNECTED, done: 1 });
  const [first, second] = other.got("connect");
  expect(second).toEqual(first);
});
