/** Tests stopping the last running node of three while a client waits for an acknowledgement, which that node cannot give alone. */
import { connectAsync } from "mqtt";
import { expect, it } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";

it("a node without a majority exits with 0 on SIGTERM and does not acknowledge a pending publish", async () => {
  const directory = temporaryDirectory("alone-test");
  const cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(directory) });
  try {
    const last = await cluster.leader();
    const { host, port } = last.mqtt;
    const client = await connectAsync(`mqtt://${host}:${port}`, { reconnectPeriod: 0 });
    await client.publishAsync("t", "with all three", { qos: 1 });
    for (const other of cluster.nodes) if (other !== last) await other.kill();
    const answers: unknown[] = [];
    client.publish("t", "with nobody", { qos: 1 }, (error) => answers.push(error));
    expect(await last.stop()).toBe(0);
    client.end(true);
    await expect.poll(() => answers).toEqual([expect.any(Error)]);
  } finally {
    await cluster.close();
    removeDirectory(directory);
  }
});
