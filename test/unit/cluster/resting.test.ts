/** Tests members whose state machine asks for a pause (`rest`) between entries. */
import { expect, it, onTestFinished } from "vitest";
import { CountingMachine } from "../../support/counting-machine.ts";
import { command, leads, MemoryGroup } from "../../support/memory-group.ts";
import { MemoryNetwork } from "../../support/memory-transport.ts";

const IDS = ["1", "2", "3"];

class RestingMachine extends CountingMachine {
  wake: (() => void) | null = null;

  rest(): Promise<void> | null {
    if (this.applied.at(-1) !== "large" || this.wake !== null) return null;
    return new Promise((resolve) => {
      this.wake = resolve;
    });
  }
}

it("while the state machine is paused, members keep replicating entries, and apply each one once afterwards", async () => {
  const group = new MemoryGroup(new MemoryNetwork());
  const machines = IDS.map(() => new RestingMachine());
  const members = IDS.map((id, at) => group.member(id, IDS, { machine: machines[at]! }));
  onTestFinished(() => group.stop());
  for (const member of members) await member.start();
  await group.until(() => members.some(({ node }) => node.changes.isFounded), "founded");
  const leader = members.find(leads)!;
  const { term, commit } = leader.node.status();
  for (const text of ["a", "large", "b"]) leader.node.propose(command(text));
  await group.pass(50);
  leader.node.propose(command("c"));
  await group.pass(5);
  for (const { node, machine } of members)
    expect([node.status().term, node.status().commit, machine.applied]).toEqual([
      term,
      commit + 4,
      ["a", "large"],
    ]);

  for (const machine of machines) machine.wake?.();
  await group.pass(2);
  for (const { failures, machine } of members)
    expect([failures, machine.applied]).toEqual([[], ["a", "large", "b", "c"]]);
});

it("a member learns of its removal only after the leader's paused state machine has applied the removal", async () => {
  const group = new MemoryGroup(new MemoryNetwork());
  const members = IDS.map((id) => group.member(id, IDS, { machine: new RestingMachine() }));
  onTestFinished(() => group.stop());
  for (const member of members) await member.start();
  await group.until(() => members.some(({ node }) => node.changes.isFounded), "founded");
  const [leader, removed] = [members.find(leads)!, members.find((member) => !leads(member))!];
  const { commit } = leader.node.status();
  leader.node.propose(command("large"));
  await group.pass(5);
  leader.node.changes.remove(removed.id).catch(() => undefined);
  await group.until(() => leader.node.status().commit === commit + 2, "committed");
  await group.pass(5);
  expect(removed.node.status().commit).toBe(commit + 1);
  for (const { machine } of members) (machine as RestingMachine).wake?.();
});

it("the replay of the log at startup also honours the state machine's pauses", async () => {
  const group = new MemoryGroup(new MemoryNetwork());
  const first = group.member("1", ["1"]);
  await first.start();
  await group.until(() => leads(first), "leads");
  for (const text of ["large", "b", "c"]) {
    first.node.propose(command(text));
    await group.until(() => first.machine.applied.includes(text), "applied");
  }
  await group.stop();

  const machine = new RestingMachine();
  const again = new MemoryGroup(new MemoryNetwork());
  onTestFinished(() => again.stop());
  const started = again.member("1", ["1"], { image: first.image, machine }).start();
  await again.until(() => machine.wake !== null, "rests");
  await again.pass(5);
  expect(machine.applied).toEqual(["large"]);
  machine.wake?.();
  await started;
  await again.until(() => machine.applied.length === 3, "replayed");
});
