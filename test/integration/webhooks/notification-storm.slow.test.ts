/** Tests that notifications for many simultaneous alarms are all sent, even if the cluster's leader is killed. */
import { expect, it } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { notificationService } from "../../support/notification-services.ts";
import { urlOf } from "../access/matrix-stage.ts";
import { Api } from "../consumers/api.ts";

it("alarms that wait for their notification are still sent after the leader is killed", {
  timeout: 120_000,
}, async () => {
  const testbed = new LoopbackTestbed(testDirectory("notification-storm"));
  const cluster = await autoClose(Cluster.start({ size: 3, testbed }));
  const api = new Api(urlOf(await cluster.follower(), ""));
  const { address: to, texts } = await notificationService("ntfy");
  // The low rate limit makes every alarm after the first one wait.
  await api.add("phone", { filters: ["$alarms/#"], to, preset: "ntfy", maxRate: 0.001 });
  expect(await api.do("POST /consumers/phone/test")).toMatchObject({ delivered: true });
  await api.do("PUT /alarms/quiet", { filter: "house/+", silent: "1s" });
  await api.publish("house/first", "1");
  await expect.poll(() => texts, { timeout: 30_000 }).toHaveLength(2);
  await Promise.all(Array.from({ length: 80 }, (_, at) => api.publish(`house/${at}`, "1")));
  await api.shows("phone", { done: 1, open: 80 });
  await (await cluster.leader()).kill();
  await expect.poll(() => texts.at(-1), { timeout: 60_000 }).toMatch(/^quiet: 80 devices are silent: /);
  await api.shows("phone", { done: 81, lag: 0 });
});
