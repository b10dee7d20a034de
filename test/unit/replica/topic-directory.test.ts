/** Tests which topics are reported as deleted when a snapshot is installed. */
import { expect, it } from "vitest";
import { topicsBefore } from "../../../src/replica/topic-directory.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "../state-machine/driver.ts";

it("when a snapshot is installed, a topic that was removed for being empty is not reported as deleted", () => {
  const driver = new Driver();
  driver.apply(
    { kind: "adopt-behaviour", clusterVersion: 2 },
    publishOf("ends", "m"),
    publishOf("deleted", "m"),
  );
  driver.checkpoint();
  const before = Machine.load(driver.records());
  driver.apply(
    { kind: "end-topics", topics: [{ id: 1, newestPosition: 1 }] },
    { kind: "delete-topic", topic: "deleted" },
  );
  const topics = topicsBefore(before, driver.machine);
  expect(["ends", "deleted"].map((name) => topics.byName(name)?.id)).toEqual([undefined, 2]);
});
