/**
 * A seeded model of three nodes with the real submitter, schema check and state machine. The log delays, drops and
 * duplicates their proposals, and each node applies it at its own pace, while the schemas change.
 */
import { expect, it } from "vitest";
import { seededRandom } from "../../../load/lib/support.ts";
import { OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { batchNameOf, withLeaderTime } from "../../../src/commands/patch-header.ts";
import { Reservation, type WhenInvalid } from "../../../src/replica/admission/ledger.ts";
import { withActor } from "../../../src/replica/local-broker.ts";
import { Submitter } from "../../../src/replica/submitting/submitter.ts";
import { CommandSchemaCheck } from "../../../src/services/schemas/schema-check.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { admissionOf } from "../../support/admission.ts";
import { sample } from "../../support/effort.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { appended } from "../state-machine/driver.ts";

const TIMEOUT_MS = 10_000;
const LIMITS = { proposalBytesTarget: 120, proposalsInFlightMax: 4, queueWorkMax: 1e9 };

/** A message is the number of its command. A schema wants multiples of a divisor, so a test can judge without Ajv. */
const divisorIn = (machine: Machine): number =>
  JSON.parse(machine.schemas.of("t")?.text ?? "{}").multipleOf ?? 1;
const numbersIn = (commands: readonly Command[]): number[] =>
  commands.map((it) => (it.kind === "publish" ? Number(it.messages[0]!.payload) : 0));

interface Sent {
  readonly origin: string;
  readonly whenInvalid: WhenInvalid;
  readonly results: CommandResult[];
  /** The node's previous publish, if its caller was still waiting when this one was submitted. */
  readonly behind: Sent | undefined;
  /** What the log has done with it, each time that it was applied. */
  readonly fates: string[];
}

class Node {
  readonly machine = new Machine();
  readonly schemas = new CommandSchemaCheck(this);
  readonly submitter: Submitter;
  readonly origin: string;
  last: Sent | undefined;

  constructor(origin: string, clock: ManualClock, network: Uint8Array[]) {
    this.origin = origin;
    this.submitter = new Submitter({
      ...admissionOf(() => this.machine),
      origin,
      clock,
      schemas: this.schemas,
      incarnation: () => 1,
      propose: (payload) => network.push(payload) > 0,
      isLeader: () => false,
      isAlone: () => false,
      publishSeconds: { observe: () => undefined },
      limits: { ...LIMITS, submitTimeoutMs: TIMEOUT_MS },
    });
  }

  submit(command: Command, whenInvalid: WhenInvalid, done: (result: CommandResult) => void): void {
    const checked = this.schemas.checked(withActor(this.machine, command, OPEN_IDENTITY), whenInvalid);
    this.submitter.submit(checked, done, Object.assign(new Reservation(null), { whenInvalid }));
  }

  catchUp(log: readonly Uint8Array[], entriesMax = log.length): void {
    const { machine, submitter } = this;
    for (const entry of log.slice(machine.appliedIndex, machine.appliedIndex + entriesMax))
      submitter.applied(machine.apply(decodeEnvelope(entry), machine.appliedIndex + 1));
  }
}

class Model {
  readonly clock = new ManualClock();
  readonly network: Uint8Array[] = [];
  readonly log: Uint8Array[] = [];
  readonly nodes = ["1", "2", "3"].map((origin) => new Node(origin, this.clock, this.network));
  /** Applies each entry as soon as it is committed. */
  readonly leader = new Machine();
  readonly sent = new Map<number, Sent>();
  readonly seen = new Set<string>();
  readonly #lastApplied = new Map<string, number>();

  constructor() {
    const adopt: Command = { kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION };
    this.commit(encodeEnvelope({ ...envelopeOf(adopt), origin: "0", sequence: 1 }));
    for (const node of this.nodes) node.catchUp(this.log);
  }

  publish(node: Node, whenInvalid: WhenInvalid): void {
    const number = this.sent.size + 1;
    const behind = node.last?.results.length === 0 ? node.last : undefined;
    const sent: Sent = { origin: node.origin, whenInvalid, results: [], fates: [], behind };
    this.sent.set(number, sent);
    node.last = sent;
    node.submit(publishOf("t", String(number)), whenInvalid, (result) => sent.results.push(result));
  }

  /** Sets a schema, or removes it if the divisor is 1. */
  change(node: Node, multipleOf: number): void {
    const set = multipleOf === 1 ? [] : [{ filter: "t", text: JSON.stringify({ multipleOf }) }];
    node.submit({ kind: "change-schemas", set, remove: multipleOf === 1 ? ["t"] : [] }, "refuse", () => {});
  }

  /** Appends a proposal to the log, and checks what it does against the schema at the start of its entry. */
  commit(proposal: Uint8Array): void {
    const entry = withLeaderTime(proposal, { timeMs: this.clock.nowMs(), lagMs: 0 });
    const divisor = divisorIn(this.leader);
    const envelope = decodeEnvelope(entry);
    const applied = this.leader.apply(envelope, this.log.push(entry));
    this.seen.add(applied.outcome);
    const stored: string[] = [];
    for (const [at, number] of numbersIn(applied.outcome === "applied" ? envelope.commands : []).entries()) {
      const sent = this.sent.get(number);
      if (sent === undefined) continue;
      expect(number, "the order of a node's commands").toBeGreaterThan(
        this.#lastApplied.get(sent.origin) ?? 0,
      );
      this.#lastApplied.set(sent.origin, number);
      const refusal = sent.whenInvalid === "refuse" ? "invalid_payload" : "dead-lettered";
      const fate = applied.isLate ? "late" : number % divisor === 0 ? "published" : refusal;
      if (fate !== "late") expect(nameOf(applied.results[at]!), `${number} under ${divisor}`).toBe(fate);
      if (fate === "published") stored.push(`t ${number}`);
      if (fate === "dead-lettered") stored.push(`$dead/$schema ${number}`);
      sent.fates.push(fate);
      this.seen.add(fate);
    }
    expect(appended(applied).map(({ topic, payload }) => `${topic.name} ${payload}`)).toEqual(stored);
  }

  /** Delivers all proposals, without losses and without letting any timer resend one. */
  drain(): void {
    do {
      for (const proposal of this.network.splice(0)) this.commit(proposal);
      for (const node of this.nodes) node.catchUp(this.log);
      this.clock.turn();
    } while (this.network.length > 0);
  }
}

const nameOf = (result: CommandResult): string => (result.kind === "failed" ? result.code : result.kind);

function run(seed: number): Model {
  const random = seededRandom(seed);
  const below = (count: number): number => Math.floor(count * random());
  const model = new Model();
  const { clock, network, nodes, log } = model;
  for (let step = 0; step < 500; step += 1) {
    const node = nodes[below(nodes.length)]!;
    const choice = below(100);
    if (choice < 25) model.publish(node, below(2) === 0 ? "refuse" : "dead-letter");
    else if (choice < 28) model.change(node, 1 + below(3));
    else if (choice < 45) node.catchUp(log, below(12));
    else if (choice < 55) clock.advance(below(40) === 0 ? 0.92 * TIMEOUT_MS : below(30));
    else if (choice < 58) node.submitter.proposeAgain();
    else if (choice < 59) node.submitter.leaderFound();
    else if (network.length > 0) {
      const at = below(5) === 0 ? below(network.length) : 0;
      const proposal = below(10) === 0 ? network[at]! : network.splice(at, 1)[0]!;
      if (below(12) > 0) model.commit(proposal);
    }
  }
  for (const { submitter } of nodes) submitter.proposeAgain();
  model.drain();
  return model;
}

it("each publish is judged once, in order, by the schema at its log entry", () => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= sample(8, 500); seed += 1) {
    const model = run(seed);
    for (const [number, { results, fates, behind }] of model.sent) {
      const name = `publish ${number} of seed ${seed}`;
      expect([results.length, fates.length], name).toEqual([1, 1]);
      const told = nameOf(results[0]!);
      if (told !== "outcome_unknown") expect(told, name).toBe(fates[0] === "late" ? "no_leader" : fates[0]);
      if (behind?.fates[0] === "late") expect(fates, `${name}, behind a late one`).toEqual(["late"]);
    }
    for (const { machine } of model.nodes) expect(machine.stateHash()).toBe(model.leader.stateHash());
    for (const event of model.seen) seen.add(event);
  }
  expect([...seen].sort().join(" ")).toBe(
    "applied dead-lettered duplicate invalid_payload late out-of-order outdated published",
  );
});

/** Returns a model in which the second node has proposed four batches without knowing of a new schema. */
function lagging(): Model {
  const model = new Model();
  model.change(model.nodes[0]!, 2);
  model.clock.turn();
  model.commit(model.network.shift()!);
  for (let batch = 0; batch < 4; batch += 1) {
    model.publish(model.nodes[1]!, "refuse");
    model.nodes[1]!.submitter.proposeAgain();
  }
  return model;
}

it("the first outdated batch makes its node check and propose all pending batches again", () => {
  const model = lagging();
  model.network.length = 1;
  model.commit(model.network.pop()!);
  model.nodes[1]!.catchUp(model.log);
  expect(model.network.map((payload) => decodeEnvelope(payload).schemaRevision)).toEqual([1, 1, 1, 1]);
});

it("a batch keeps its name when it is checked again, so that its node does not blame the leader for losing it", () => {
  const model = lagging();
  const names = new Set(model.network.map(batchNameOf));
  const ofOtherNode = batchNameOf(model.log.at(-1)!);
  model.commit(model.network.splice(0).at(-1)!);
  model.nodes[1]!.catchUp(model.log);
  expect(new Set(model.network.map(batchNameOf))).toEqual(names);
  expect([names.size, names.has(ofOtherNode)]).toEqual([4, false]);
});
