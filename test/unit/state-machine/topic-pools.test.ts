/** Tests whether system topics count against the replicated limit on topics. */
import { describe, expect, it } from "vitest";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "./driver.ts";
import { open } from "./session-script.ts";

const settings = { filter: "d/1", where: [], when: "> 8", until: "", forMs: 0 };

describe.each<[string, Command[]]>([
  ["$alarms/hot/d/1", [{ kind: "set-alarm", name: "hot", settings }]],
  ["$clients/lamp", [{ kind: "announce-clients", isOn: true }, open("lamp")]],
  ["$pins/ana", [publishOf("$pins/ana", "[]")]],
])("the system topic %s", (name, commands) => {
  it.each([
    ["counts against the topic limit in cluster version 8", 8, ["failed", "failed"]],
    [
      "does not count against the topic limit in later versions",
      NEWEST_CLUSTER_VERSION,
      ["published", "failed"],
    ],
  ])("%s", (_, clusterVersion, expected) => {
    const driver = new Driver({ topicsMax: 2 });
    driver.apply({ kind: "adopt-behaviour", clusterVersion }, ...commands, publishOf("d/1", "9"));
    driver.checkpoint();
    driver.restart();
    expect(driver.machine.topics.byName(name)).toBeDefined();
    expect(["d/2", "d/3"].map((topic) => driver.result(publishOf(topic, "1")).kind)).toEqual(expected);
  });
});
