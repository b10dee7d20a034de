/** Tests the publishes that wait while a node pauses its log for a checkpoint. The clock is simulated. */
import { expect, it, onTestFinished, vi } from "vitest";
import { Replica } from "../../../src/replica/applying/replica.ts";
import { clientAt, type Logged, post, type Settings, started } from "../edges/stage.ts";
import { SteppedCluster } from "../edges/stepped-cluster.ts";

const IN_FLIGHT = 5_000;
const oneMember = async (settings?: Settings): Promise<Logged[]> => [await started(settings)];

/** Makes a member pause after its next log entry. Returns the function that ends the pause. */
async function pauseLog(cluster: SteppedCluster, member: Logged): Promise<() => void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const rest = vi.spyOn(Replica.prototype, "rest").mockReturnValueOnce(promise);
  onTestFinished(() => {
    rest.mockRestore();
    resolve();
  });
  await cluster.during(post(member, "last", "applied"));
  return resolve;
}

it("a single node stores a client's publishes after a pause of 15 seconds", async () => {
  const cluster = await SteppedCluster.start({}, oneMember);
  const [member] = cluster.members as [Logged];
  // The client would ping by the real clock.
  const client = await cluster.during(clientAt(member, { protocolVersion: 5, keepalive: 0 }));
  const closed = new Promise((resolve) => client.once("close", () => resolve("disconnected")));
  const resume = await pauseLog(cluster, member);
  const publishes = Array.from({ length: IN_FLIGHT }, (_, nth) =>
    client.publishAsync(`jobs/${nth}`, "done", { qos: 1 }),
  );
  await cluster.pass(15_000);
  resume();
  const acknowledged = Promise.all(publishes).then(() => "acknowledged");
  expect(await cluster.during(Promise.race([acknowledged, closed]))).toBe("acknowledged");
});

it("a single node gives up on a publish if the pause does not end", async () => {
  const cluster = await SteppedCluster.start({}, oneMember);
  const [member] = cluster.members as [Logged];
  await pauseLog(cluster, member);
  const response = await cluster.during(post(member, "jobs", "done"));
  expect(await response.json()).toMatchObject({ code: "outcome_unknown" });
});
