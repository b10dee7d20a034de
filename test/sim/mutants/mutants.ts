/** The list of deliberate bugs ("mutants") that are added by editing the built program. The simulator must detect each. */

import { ALARMS } from "./alarm-mutants.ts";
import { BRIDGES } from "./bridge-mutants.ts";
import { COPIES } from "./copy-mutants.ts";
import { DEFAULT_LIMITS } from "./default-limit-mutants.ts";
import { FEED } from "./feed-mutants.ts";
import { GROUPS } from "./group-mutants.ts";
import { IDLE_TOPICS } from "./idle-topic-mutants.ts";
import { KEY_ORDER } from "./key-order-mutants.ts";
import { LOSSES } from "./loss-mutants.ts";
import {
  CHANGING_MEMBERS,
  DECAYING_DISKS,
  EMPTIED,
  ENTRY_BY_ENTRY,
  edit,
  FAILING_DISKS,
  FEW_PACKET_IDS,
  FULL_DISKS,
  type Mutant,
  REWRITTEN,
  ROAMERS,
  SHARE_MEMBERS,
  UPGRADING,
  USERS,
} from "./mutant.ts";
import { POWER_CUTS } from "./power-cut-mutants.ts";
import { PRESENCE } from "./presence-mutants.ts";
import { PROMISES } from "./promise-mutants.ts";
import { REFUSALS } from "./refusal-mutants.ts";
import { REPLACEMENTS } from "./replacement-mutants.ts";
import { REQUESTS } from "./request-mutants.ts";
import { RETENTION } from "./retention-mutants.ts";
import { STALLED_LEADERS } from "./stalled-leader-mutants.ts";
import { TRACES } from "./trace-mutants.ts";
import { TRANSACTIONS } from "./transaction-mutants.ts";
import { WORK } from "./work-mutants.ts";

const ENGINE = "node_modules/@coaty/consensus.raft/ported";
const LOOP = "cluster/ready-loop.ts";
const LOG = "cluster/log";
const STORE = "src/store";
const MACHINE = "src/state-machine";
const MQTT = "src/protocols/mqtt";

/** Matches the violations that the simulator reports when the histories of two nodes differ. */
const DIVERGED =
  /another entry|out of range|the log lost its end|two leaders|a hole|has lost|were applied|another state|is not in the log|consensus core|invariant/;
/** Matches the violations that the simulator reports when durable data is lost. */
const MISSING = /does not start|stopped by itself|was made durable|were made durable|has lost|was seen/;

const CONSENSUS: readonly Mutant[] = [
  {
    name: "consensus: an older term's entry is committed by counting",
    rule: "Raft thesis 3.6.2, which is figure 8 of the paper",
    nodes: 3,
    edits: edit(
      `${ENGINE}/log.js`,
      "this.zeroTermOnErrCompacted(...this.term(maxIndex)) === term",
      "maxIndex <= this.lastIndex()",
    ),
    conditions: ENTRY_BY_ENTRY,
    shows: DIVERGED,
  },
  {
    name: "consensus: votes are given without a look at the log",
    rule: "Raft thesis 3.6.1",
    nodes: 3,
    edits: edit(
      `${ENGINE}/log.js`,
      "return term > this.lastTerm() || (term === this.lastTerm() && lasti >= this.lastIndex());",
      "return true;",
    ),
    shows: DIVERGED,
  },
  {
    name: "consensus: one acknowledgement too few commits",
    rule: "Raft thesis 3.3: a majority",
    nodes: 3,
    edits: edit(
      `${ENGINE}/quorum/majority.js`,
      "const pos = n - (Math.floor(n / 2) + 1);",
      "const pos = n - Math.max(1, Math.floor(n / 2));",
    ),
    shows: DIVERGED,
  },
  {
    name: "consensus: one vote too few elects",
    rule: "Raft thesis 3.4: a majority",
    nodes: 3,
    edits: edit(
      `${ENGINE}/quorum/majority.js`,
      "const q = Math.floor(this.map.size / 2) + 1;",
      "const q = Math.max(1, Math.floor(this.map.size / 2));",
    ),
    shows: DIVERGED,
  },
  {
    name: "consensus: votes and answers leave before the disk has them",
    rule: "engine rule 1: persist, then send",
    nodes: 3,
    edits: edit(
      LOOP,
      "const late = this.#sendEarly(ready);",
      "for (const message of ready.messages) send(message); const late = [];",
    ),
    shows: DIVERGED,
  },
  {
    name: "consensus: an entry is applied during its own append",
    rule: "engine rule 1: only entries of earlier rounds are applied during the write",
    nodes: 1,
    edits: edit(LOOP, "index >= firstNew || ", ""),
    shows: DIVERGED,
  },
  {
    name: "consensus: entries are applied before the snapshot that precedes them",
    rule: "engine rule 1: the snapshot first",
    nodes: 3,
    edits: edit(
      LOOP,
      "await this.#install(ready.snapshot.index);",
      "void this.#install(ready.snapshot.index);",
    ),
    shows: /comes after|stops by itself|stopped by itself|invariant/,
  },
  {
    name: "consensus: a read does not wait until its index is applied",
    rule: "engine rule 5",
    nodes: 3,
    edits: edit("cluster/reads.ts", "if (this.#applied >= index)", "if (index >= 0)"),
    shows: /reads up to/,
  },
  {
    name: "consensus: the log is cut beyond the newest snapshot",
    rule: "ARCHITECTURE: the log is cut behind what is applied",
    nodes: 3,
    edits: edit(
      "cluster/snapshot-keeper.ts",
      "this.#cuts.push({ index, atBytes });",
      "this.#cuts.push({ index: Math.min(index + 3, log.lastIndex()), atBytes });",
    ),
    shows: /no snapshot covers|does not start|not within|by itself|log_corrupt|invariant|has lost|another/,
  },
  {
    name: "consensus: a leader that is removed leads on",
    rule: "engine rule 3: transfer first",
    nodes: 3,
    // The second edit keeps the leader running. Otherwise it would correctly stop as soon as it applies its own removal.
    edits: [
      ...edit("cluster/member-changes.ts", "if (id === own) {", "if (id === null) {"),
      ...edit("cluster/node.ts", "change.id === this.#options.id) {", "change.id === null) {"),
    ],
    conditions: CHANGING_MEMBERS,
    shows: /removed by entry \d+, goes on/,
  },
  {
    name: "consensus: a snapshot from a peer changes no membership",
    rule: "ARCHITECTURE: the membership as of a snapshot travels with it",
    nodes: 3,
    edits: edit(LOOP, "membership.reset(newest.meta.index, newest.meta.confState);", ""),
    shows: /the membership as of entry|come or gone|not within/,
  },
  {
    name: "consensus: a node that lost its disk is let in",
    rule: "ARCHITECTURE: a node id belongs to one data directory",
    nodes: 3,
    edits: edit("cluster/known-peers.ts", '? "member_wiped"', "? null"),
    conditions: CHANGING_MEMBERS,
    shows: /lost its disk|two leaders|another entry|out of range|not within/,
  },
  {
    name: "consensus: what a start finds applied is applied again",
    rule: "ARCHITECTURE: applying is exactly-once",
    nodes: 1,
    edits: edit(LOOP, "if (entry.index > this.#appliedBefore)", "if (entry.index > 0)"),
    shows: /a second time|does not start|stopped by itself|was seen before|another state/,
  },
];

const DISKS: readonly Mutant[] = [
  {
    name: "disks: recovery takes frames whose checksum is wrong",
    rule: "reliability 13: corruption stops or repairs",
    nodes: 3,
    edits: edit(
      `${LOG}/frame-reader.ts`,
      "body.byteLength < header.bodyBytes || !isBodyIntact(body, header, this.#seed)",
      "body.byteLength < header.bodyBytes",
    ),
    conditions: DECAYING_DISKS,
    shows: new RegExp(`${DIVERGED.source}|does not start|stopped by itself`),
  },
  {
    name: "disks: a failed append of the log goes on as if it were durable",
    rule: "reliability 1 and 13: after a failed fsync nothing is said",
    nodes: 3,
    edits: edit(
      `${LOG}/segment-log.ts`,
      "throw this.#fail(error, `appending to",
      "if (segment === undefined)\n                throw this.#fail(error, `appending to",
    ),
    conditions: FAILING_DISKS,
    shows: new RegExp(`${DIVERGED.source}|${MISSING.source}`),
  },
  {
    name: "disks: messages are not synced before the mark says that they are there",
    rule: "ARCHITECTURE: a checkpoint makes the messages durable, then commits",
    nodes: 1,
    edits: edit(
      `${STORE}/messages/writing/segment-writer.ts`,
      "await this.#catalog.active?.handle.file.sync();",
      "",
    ),
    shows:
      /were made durable|was made durable|has a wrong checksum|no group begins|the segment is|are damaged/,
  },
  {
    name: "disks: a new segment of messages has no durable name",
    rule: "src/store/messages/writing/segment-writer.ts: a segment is there before something is written to it",
    nodes: 1,
    edits: edit(`${STORE}/messages/writing/segment-writer.ts`, "await disk.syncDirectory(directory);", ""),
    conditions: FAILING_DISKS,
    shows: /the segment is missing|are damaged/,
  },
  {
    name: "disks: a rewrite renames a copy that is not synced",
    rule: "src/store/retention/copy.ts: a copy is durable before it replaces a segment",
    nodes: 1,
    conditions: REWRITTEN,
    edits: edit(`${STORE}/retention/copy.ts`, "await file.sync();", ""),
    shows: MISSING,
  },
  {
    name: "disks: packing forgets the messages of its last group",
    rule: "src/store/retention/copy-run.ts: a packed segment has every live message",
    nodes: 1,
    conditions: REWRITTEN,
    edits: edit(`${STORE}/retention/copy-run.ts`, "await compressor?.finish();", ""),
    shows: MISSING,
  },
  {
    name: "disks: segments of messages are not cut back to the mark",
    rule: "ARCHITECTURE: at start the message segments are cut back to the mark",
    nodes: 1,
    // The second edit is needed because the recovery of a damaged segment also truncates the file.
    edits: [
      ...edit(
        `${STORE}/messages/recovery/recovery.ts`,
        "active.lastPosition = await scanSegment(file, path, bytes,",
        "active.lastPosition = await scanSegment(file, path, size,",
      ),
      ...edit(
        `${STORE}/messages/recovery/recovery.ts`,
        "async #salvagedActive(error: unknown): Promise<void> {",
        "async #salvagedActive(error: unknown): Promise<void> { throw error;",
      ),
    ],
    shows: /it ends at position|no group begins|cut short|has a wrong checksum/,
  },
];

const BROKER: readonly Mutant[] = [
  {
    name: "broker: a proposal that was applied is applied again",
    rule: "ARCHITECTURE: proposals are exactly-once",
    nodes: 3,
    edits: edit(
      `${MACHINE}/sessions/nodes.ts`,
      'known.sequence)) return "duplicate";',
      'known.sequence)) return "applied";',
    ),
    shows: /a second time|out of turn|another/,
  },
  {
    name: "broker: what was lost with a leader is not proposed again",
    rule: "ARCHITECTURE: what gets lost is proposed again by its submitter",
    nodes: 3,
    edits: edit(
      "src/replica/submitting/submitter.ts",
      "this.#unsent = [...this.#inFlight];",
      "this.#unsent = this.#inFlight.slice(1);",
    ),
    shows: /not within|never answered/,
  },
  {
    name: "broker: an idempotency key that was seen is appended again",
    rule: "reliability 9",
    nodes: 3,
    edits: edit(
      `${MACHINE}/topics/rules/publish.ts`,
      "const first = state.idempotency.find(topic.id, idempotency.key, state.timeMs);",
      "const first = undefined;",
    ),
    shows: /a second time|has another|answered/,
  },
  {
    name: "broker: an empty payload does not delete the retained message",
    rule: "reliability 11",
    nodes: 1,
    edits: edit(
      `${MACHINE}/topics/retained.ts`,
      "if (message.payload.byteLength === 0) {\n      this.delete(id);",
      "if (message.payload.byteLength === 0) {",
    ),
    shows: /retains/,
  },
  {
    name: "broker: the id of an event of the future is taken",
    rule: "reliability 10: a future id gives an error",
    nodes: 1,
    edits: edit("src/replica/reading/event-id.ts", "? head :", "? head + 1_000 :"),
    shows: /which is in the future/,
  },
  {
    name: "broker: a subscriber is not told of what was trimmed",
    rule: "reliability 5: no gap, or an explicit notice",
    nodes: 1,
    edits: edit(
      "src/topics/live-subscription.ts",
      "this.#guard(() => this.#sink.gap(after, trimmedThrough));",
      "void after;",
    ),
    shows: /never got position/,
  },
  {
    name: "broker: a subscriber that catches up goes live too early",
    rule: "reliability 5: no gap within a filter",
    nodes: 1,
    edits: edit(
      "src/topics/live-subscription.ts",
      "if (this.#cursor < this.#broker.flushedThrough) return false;",
      "if (this.#cursor + 3 < this.#broker.flushedThrough) return false;",
    ),
    shows: /never got position|lacks position/,
  },
  {
    name: "broker: one node's wall clock is the log's time",
    rule: "reliability 9; ARCHITECTURE: wall clocks move it only as a majority's says",
    nodes: 3,
    edits: edit(
      "src/commands/log-clock.ts",
      "return Math.floor(this.#timeMs === 0 ? this.#options.clock.nowMs() : this.#timeMs);",
      "return Math.floor(this.#options.clock.nowMs());",
    ),
    shows: /the date is \S+ ms ahead/,
  },
];

const SESSIONS: readonly Mutant[] = [
  {
    name: "sessions: PUBREC is sent before the publish is committed",
    rule: "reliability 1 and 8",
    nodes: 3,
    edits: edit(
      `${MQTT}/publisher.ts`,
      "this.#submit(packet, target, key);",
      "{ if (packet.qos === 2) this.#window.ack(PacketType.Pubrec, packet.packetId, RECEIVED); this.#submit(packet, target, key); }",
    ),
    shows: /pubrec for/,
  },
  {
    name: "sessions: a QoS 2 receipt that is there does not stop a repeat",
    rule: "reliability 8",
    nodes: 3,
    edits: edit(
      `${MACHINE}/topics/rules/publish.ts`,
      "if (session.incoming.has(receipt.packetId)) return DONE;",
      "",
    ),
    shows: /a second time/,
  },
  {
    name: "sessions: the cursor of a session moves before the client has acknowledged",
    rule: "reliability 7 and 12: nothing is forgotten before its PUBACK",
    nodes: 3,
    edits: edit(
      `${MACHINE}/sessions/rules/session-commands.ts`,
      "session.live.take({ through,",
      "session.live.take({ through: Math.max(through, session.sentThrough),",
    ),
    shows: /never got|lacks position|not within/,
  },
  {
    name: "sessions: what is sent again is sent without DUP",
    rule: "reliability 4 and 7: redelivery is marked",
    nodes: 1,
    edits: edit(
      `${MQTT}/delivery/live-source.ts`,
      "const again = position <= this.resendsThrough;",
      "const again = false;",
    ),
    shows: /without DUP|twice|stands for|not within/,
  },
  {
    name: "sessions: a node that resumes a session forgets its in-flight table",
    rule: "MQTT-4.4.0-1: a message is sent again under its packet identifier",
    nodes: 1,
    edits: edit(`${MQTT}/delivery/exchanges.ts`, "of inflight ?? []", "of []"),
    conditions: FEW_PACKET_IDS,
    shows: /twice at QoS 2|stands for|lacks position|never got position|lacks PUBREL|went to .* at QoS 2/,
  },
  {
    name: "sessions: a session that was there is said to be new",
    rule: "reliability 12: session-present tells the truth",
    nodes: 1,
    edits: edit(
      `${MACHINE}/sessions/rules/session-commands.ts`,
      "present: present !== undefined }",
      "present: false }",
    ),
    shows: /finds its session gone|is not there as/,
  },
  {
    name: "sessions: a session does not end when its time is over",
    rule: "MQTT 5.0, 3.1.2.11.2",
    nodes: 1,
    edits: edit(`${MACHINE}/sessions/rules/session-lifecycle.ts`, "after(session.expirySeconds)", "0"),
    conditions: ROAMERS,
    shows: /is there as|is due, and is not published/,
  },
  {
    name: "sessions: a connection that was taken over stays up",
    rule: "reliability 12; MQTT-3.1.4-3",
    nodes: 3,
    edits: edit(
      `${MQTT}/server.ts`,
      "this.#context.clients.of(session, epoch)?.displaced(reason);",
      "void [session, epoch, reason];",
    ),
    shows: /the end of an earlier connection/,
  },
  {
    name: "sessions: the will of a client that said goodbye is published",
    rule: "reliability 12; MQTT-3.14.4-3",
    nodes: 1,
    edits: edit(
      `${MACHINE}/sessions/rules/session-commands.ts`,
      "if (!command.withWill)",
      "if (command === null)",
    ),
    shows: /goodbye|is published, and is not due/,
  },
  {
    name: "sessions: the sessions of a node that is gone keep their connections",
    rule: "reliability 12: wills of a dead node's clients",
    nodes: 3,
    edits: edit(
      `${MACHINE}/sessions/rules/node-commands.ts`,
      'for (const session of sessions) displace(state, session, "node_down", effects);\n  loseConnections(state, sessions, effects);',
      "",
    ),
    shows: /lacks its will|not within|another|is due, and is not published/,
  },
  {
    name: "sessions: SUBSCRIBE brings nothing that is retained",
    rule: "MQTT-3.3.1-9",
    nodes: 1,
    edits: edit(
      `${MACHINE}/sessions/rules/subscription-commands.ts`,
      "if (this.#asking.size > 0) this.#addPass();",
      "",
    ),
    shows: /which is retained/,
  },
];

const SHARES: readonly Mutant[] = [
  {
    name: "shares: a message of a share goes to two members",
    rule: "MQTT 5.0, 4.8.2: to one of the sessions",
    nodes: 1,
    edits: edit(
      `${MACHINE}/shared-subscriptions/dispatcher.ts`,
      "give(parts, member, item, item.position, false, effects);",
      "for (const to of [member, receiverOf(parts, item, audience) ?? member]) give(parts, to, item, item.position, false, effects);",
    ),
    shows: /which is with/,
  },
  {
    name: "shares: what a member of a share held is not given on",
    rule: "reliability 12; ARCHITECTURE: QoS 1 of a member that leaves goes to others",
    nodes: 1,
    edits: edit(
      `${MACHINE}/shared-subscriptions/deliveries.ts`,
      "const items = member.takeReturnable(willSend);",
      "const items = [];",
    ),
    shows: /for its share/,
  },
  {
    name: "shares: a member that unsubscribed is given more",
    rule: "MQTT-3.10.4-2",
    nodes: 1,
    edits: edit(
      `${MACHINE}/shared-subscriptions/shared-groups.ts`,
      "group.members.setTerms(member, false, 0);",
      "",
    ),
    conditions: SHARE_MEMBERS,
    shows: /and had left it/,
  },
];

const ACCESS: readonly Mutant[] = [
  {
    name: "access: the edges are not told of a revocation",
    rule: "docs/security/access.md: a revocation has a position in the stream",
    nodes: 3,
    edits: edit("src/replica/applying/replica.ts", "this.accessEvents.notice(machine.access);", ""),
    conditions: USERS,
    shows: /without the right/,
  },
  {
    name: "access: a publish is not checked where it is applied",
    rule: "ARCHITECTURE: the machine checks a right again if the rules have changed",
    nodes: 3,
    edits: edit(`${MACHINE}/apply-command.ts`, "actor.revision === access.revision", "true"),
    conditions: USERS,
    shows: /stored without the right/,
  },
  {
    name: "access: a will is not checked when it is published",
    rule: "docs/security/access.md: a will needs the right when it is published",
    nodes: 3,
    edits: edit(
      `${MACHINE}/sessions/rules/session-lifecycle.ts`,
      "isPermitted(state.access.permissionsOf(identity, clientId), will.topic, clientId)",
      "true",
    ),
    conditions: USERS,
    shows: /is published, and is not due/,
  },
];

const UPKEEP: readonly Mutant[] = [
  {
    name: "upkeep: a member that has shed its messages returns by the log",
    rule: "cluster/disk-pressure.ts: a member that needs a snapshot appends nothing",
    nodes: 3,
    conditions: FULL_DISKS,
    edits: edit(
      "cluster/disk-pressure.ts",
      "if (this.#dropsAppends) {",
      "if (this.#dropsAppends && !this.#options.space.needsSnapshot()) {",
    ),
    shows: /without its messages|has lost/,
  },
  {
    name: "upkeep: a cluster version is adopted though a member does not support it",
    rule: "ARCHITECTURE: all nodes change their logic at the same log entry",
    nodes: 3,
    conditions: UPGRADING,
    edits: edit(
      "cluster/cluster-versions.ts",
      "return versions.includes(null) ? null : Math.min(this.limit, ...versions.map(Number));",
      "return this.limit;",
    ),
    shows: /upgrade: node \d+ supports cluster version/,
  },
  {
    name: "upkeep: a topic ends though something was published since the leader looked",
    rule: "ARCHITECTURE: a topic ends when nothing of it is left",
    nodes: 3,
    conditions: EMPTIED,
    edits: edit(
      `${MACHINE}/topics/rules/topic-commands.ts`,
      " || topic.newestPosition !== newestPosition",
      "",
    ),
    shows: /ends .* after something was published|ends while node/,
  },
  {
    name: "upkeep: offsets begin anew where the name of a topic comes back",
    rule: "ARCHITECTURE: offsets go on where a name comes back",
    nodes: 1,
    conditions: EMPTIED,
    edits: edit(`${MACHINE}/topics/rules/topic-commands.ts`, "state.pastTopics.firstOffsetOf(name)", "0"),
    shows: /offset \d+ was due/,
  },
];

export const MUTANTS: readonly Mutant[] = [
  ...CONSENSUS,
  ...DISKS,
  ...BROKER,
  ...SESSIONS,
  ...SHARES,
  ...KEY_ORDER,
  ...GROUPS,
  ...ACCESS,
  ...UPKEEP,
  ...WORK,
  ...BRIDGES,
  ...PRESENCE,
  ...REPLACEMENTS,
  ...COPIES,
  ...STALLED_LEADERS,
  ...REQUESTS,
  ...RETENTION,
  ...IDLE_TOPICS,
  ...LOSSES,
  ...DEFAULT_LIMITS,
  ...REFUSALS,
  ...TRACES,
  ...TRANSACTIONS,
  ...ALARMS,
  ...FEED,
  ...PROMISES,
  ...POWER_CUTS,
];
