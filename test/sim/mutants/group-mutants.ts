/** Deliberate bugs in the backlog, the permissions and the dead letters of shared subscriptions. The mode `groups` must detect each. */
import { oneGroup } from "../shared-subscriptions/conditions.ts";
import { edit, type Mutant } from "./mutant.ts";

const SHARES = "src/state-machine/shared-subscriptions";
const DELIVERY = "src/protocols/mqtt/delivery";
const INNOCENT = /rule 4: .* which is innocent/;
const LOST = /rules 1 and 2: .* does not deliver/;

export const GROUPS: readonly Mutant[] = [
  {
    name: "groups: an innocent message is set aside during an outage",
    rule: "while nothing succeeds, nothing is set aside",
    nodes: 1,
    conditions: oneGroup({ troubles: ["outages"], receiveMax: 1 }),
    edits: edit(`${SHARES}/suspects.ts`, "return round > this.#provenRound;", "return false;"),
    shows: INNOCENT,
  },
  {
    name: "groups: an innocent message is set aside together with the poison",
    rule: "a disconnect counts only against a message that was alone in flight",
    nodes: 1,
    conditions: oneGroup({ troubles: ["poison", "absences"] }),
    edits: [
      ...edit(
        `${SHARES}/suspects.ts`,
        "const DISCONNECTS_HELD_BACK = 2;",
        "const DISCONNECTS_HELD_BACK = 99;",
      ),
      ...edit(`${SHARES}/deliveries.ts`, "if (isAlone)", "if (true)"),
    ],
    shows: INNOCENT,
  },
  {
    name: "groups: an innocent message is set aside after two disconnects",
    rule: "a message becomes a dead letter at the third disconnect at which it was alone",
    nodes: 1,
    conditions: oneGroup({ troubles: ["poison"] }),
    edits: edit(`${SHARES}/suspects.ts`, "STRIKES_MAX = 3;", "STRIKES_MAX = 2;"),
    shows: INNOCENT,
  },
  {
    name: "groups: a suspect is never sent alone",
    rule: "a message that keeps crashing workers is set aside",
    nodes: 1,
    conditions: oneGroup({ scenarios: ["poison"] }),
    edits: edit(
      `${SHARES}/suspects.ts`,
      "const DISCONNECTS_HELD_BACK = 2;",
      "const DISCONNECTS_HELD_BACK = 1e9;",
    ),
    shows: /rule 4: .* (does not set poison\d+ aside|aside only after)/,
  },
  {
    name: "groups: the cursor passes the first message that stays on disk",
    rule: "a backlog is bounded by the disk",
    nodes: 1,
    conditions: oneGroup({ troubles: ["absences"], queueMax: 4 }),
    edits: edit(`${SHARES}/stored-backlog.ts`, "this.#after = position - 1;", "this.#after = position;"),
    shows: LOST,
  },
  {
    name: "groups: retention removes the messages behind a bookmark",
    rule: "a backlog falls under the same retention rules as a session's",
    nodes: 1,
    conditions: oneGroup({ troubles: ["denials"], retentionAgeMs: 500 }),
    edits: edit(`${SHARES}/group-cursors.ts`, "need(bookmark, true);", ";"),
    shows: /does not deliver/,
  },
  {
    name: "groups: a message that no worker may read is lost",
    rule: "the backlog belongs to the group, not to its workers' permissions",
    nodes: 1,
    conditions: oneGroup({ troubles: ["denials"] }),
    edits: edit(
      `${SHARES}/stored-backlog.ts`,
      "const hasBookmark =",
      "if (audience.isEmpty) return;\nconst hasBookmark =",
    ),
    shows: /does not deliver/,
  },
  {
    name: "groups: a node sends what was assigned before a deny rule",
    rule: "nobody gets a message that it may not read",
    nodes: 1,
    conditions: oneGroup({ troubles: ["denials", "absences"], receiveMax: 1, workMs: 20 }),
    edits: [
      ...edit(`${DELIVERY}/shared-source.ts`, "access.permissions.mayRead(message.topic.name)", "true"),
      ...edit(
        `${DELIVERY}/sender.ts`,
        "!this.#options.access.permissions.mayRead(message.topic.name)",
        "false",
      ),
    ],
    shows: /rule 2: .* may not read/,
  },
  {
    name: "groups: a worker that has lost a permission is still assigned those messages",
    rule: "a message goes to a worker that may read it",
    nodes: 1,
    conditions: oneGroup({ troubles: ["denials"] }),
    edits: edit(`${SHARES}/audiences.ts`, 'permissions.mayRead(topic) ? "1" : "0"', '"1"'),
    shows: /rules? [123]\b/,
  },
  {
    name: "groups: any reader gets the messages of named workers",
    rule: "an operator can name a group's workers",
    nodes: 1,
    conditions: oneGroup({ namedUser: "ann" }),
    edits: edit(`${SHARES}/admission.ts`, "workers.length === 0 ||", "true ||"),
    shows: /is not a named worker/,
  },
  {
    name: "groups: a denied message holds up those behind it",
    rule: "a deny rule on some of a group's topics does not stop the others",
    nodes: 1,
    conditions: oneGroup({ troubles: ["denials", "absences"], levels: null }),
    edits: edit(`${SHARES}/dispatcher.ts`, "if (audience.isEmpty ||", "if (audience.isEmpty) return;\nif ("),
    shows: /rule 3/,
  },
  {
    name: "groups: a stuck worker's messages fill the queue for all",
    rule: "a slow worker holds up only its own keys",
    nodes: 1,
    conditions: oneGroup({ scenarios: ["stuck worker"], queueMax: 4 }),
    edits: edit(`${SHARES}/waiting-queue.ts`, "4 * order.loadMin < this.quota", "false"),
    shows: /beside a stuck worker/,
  },
  {
    name: "groups: a topic passes the bookmark of another topic of its key",
    rule: "a key's messages arrive in order",
    nodes: 1,
    conditions: oneGroup({ troubles: ["denials", "absences"], levels: 2, queueMax: 4 }),
    edits: edit(`${SHARES}/bookmarks.ts`, "if (bookmark.position < position)", "if (false)"),
    shows: /key order/,
  },
  {
    name: "groups: a rejected message makes no dead letter",
    rule: "a PUBACK with a failure code makes a dead letter",
    nodes: 1,
    conditions: oneGroup({ troubles: ["rejections"] }),
    edits: edit(
      `${DELIVERY}/reporter.ts`,
      "!this.#setAside(exchange.source, exchange.position, reason)",
      "true",
    ),
    shows: /rule 5/,
  },
  {
    name: "groups: the messages on disk are not counted when a group ends",
    rule: "whatever ends a group is counted",
    nodes: 1,
    conditions: oneGroup({ scenarios: ["end"], queueMax: 4 }),
    edits: edit(`${SHARES}/shared-group.ts`, "let dropped = this.stored.messages;", "let dropped = 0;"),
    shows: /rule 6: .* has ended with/,
  },
  {
    name: "groups: a group that has ended is forgotten",
    rule: "the counts stay visible after the group has gone",
    nodes: 1,
    conditions: oneGroup({ scenarios: ["removal"] }),
    edits: edit(`${SHARES}/group-table.ts`, "outcomes.dropped === NOTHING_DROPPED &&", ""),
    shows: /rule 6: .* shows 0 dropped/,
  },
  {
    name: "groups: a seek leaves out its first message",
    rule: "a group continues after the position of a seek",
    nodes: 1,
    conditions: oneGroup({ scenarios: ["late start"] }),
    edits: edit(`${SHARES}/stored-backlog.ts`, "this.#after = after;", "this.#after = after + 1;"),
    shows: LOST,
  },
  {
    name: "groups: a restarted node forgets which suspects await a success",
    rule: "reliability 13: a snapshot gives the same state as replaying the log",
    nodes: 3,
    conditions: oneGroup({ troubles: ["poison", "outages"] }),
    edits: edit(`${SHARES}/suspects.ts`, "this.#round = reader.varint();", "reader.varint();"),
    shows: /another state/,
  },
];
