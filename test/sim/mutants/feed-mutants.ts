/** Deliberate bugs in the feed from members to their edges, each of which the simulator must detect. */
import { edit, type Mutant, withEdges } from "./mutant.ts";

const FEED_OF_ONE = "src/replica/feed/feed.ts";
const UPLINK = "src/replica/feed/uplink.ts";
const EDGE_CORE = "src/node/edge-core.ts";
const SAME_STATE = "an edge has the state of the members";
const STAYS = "the clients of an edge stay connected through a change of member";

export const FEED: readonly Mutant[] = [
  {
    name: "feed: an entry is skipped at a change of member",
    rule: SAME_STATE,
    nodes: 3,
    conditions: withEdges(),
    // The second edit removes an assertion in the edge, which would otherwise stop the edge before the bug shows.
    edits: [
      ...edit(FEED_OF_ONE, '"" ? null : hello.index;', '"" ? null : hello.index + 1;'),
      ...edit("src/replica/feed/mirror.ts", "index === machine.appliedIndex + 1", "true"),
    ],
    shows: /another state|was seen before|after \d+$|applied out of turn/,
  },
  {
    name: "feed: a read is answered before the edge has caught up",
    rule: "a read after a barrier has every acknowledged message",
    nodes: 3,
    conditions: withEdges(),
    edits: edit(UPLINK, 'Number(answer.params["index"])', "0"),
    shows: /was acknowledged before it asked/,
  },
  {
    name: "feed: an edge that is admitted anew goes on with its old batches",
    rule: "an edge that was forgotten serves again",
    nodes: 1,
    conditions: withEdges({ hostileMs: 1_000 }),
    edits: edit(EDGE_CORE, "submitter.restart();", ""),
    shows: /not within|is not served|does not stay/,
  },
  {
    name: "feed: an edge that is admitted anew does not hold its presences again",
    rule: "a live holder at a connected node is present",
    nodes: 1,
    conditions: withEdges({ hostileMs: 2_000, tabs: 8 }, { apart: 1, workers: 0, strokeMs: 5_000 }),
    edits: [
      ...edit("src/node/serving.ts", "isSameOwner(effect.of, sessions.owner)", "false"),
      ...edit(EDGE_CORE, "listener.onForgotten();", "{}"),
    ],
    shows: /is open, and not present/,
  },
  {
    name: "feed: an edge does not ask its member for the last message of a topic",
    rule: "a subscriber gets each message once, in order",
    nodes: 1,
    conditions: withEdges({ subscribers: 4 }, { recentBytesMax: 0 }),
    edits: edit(
      "src/replica/feed/mirror-store.ts",
      "?.newestPosition ?? 0) > after",
      "?.newestPosition ?? 0) > after + 1",
    ),
    shows: /never got|has everything|lacks/,
  },
  {
    name: "feed: a full link is not fed again when it has room",
    rule: SAME_STATE,
    nodes: 1,
    conditions: withEdges(),
    edits: edit(FEED_OF_ONE, "onDrain: () => this.#onCapacity?.(),", ""),
    shows: /is not admitted|every edge has applied|not within/,
  },
  {
    name: "feed: the members do not vouch for their edges",
    rule: STAYS,
    nodes: 3,
    conditions: withEdges({ hostileMs: 1_000 }),
    edits: edit("src/replica/feed/edge-list.ts", "names.has(name)", "false"),
    shows: /does not stay connected/,
  },
  {
    name: "feed: an edge keeps a member that has fallen silent",
    rule: STAYS,
    nodes: 3,
    conditions: withEdges({ hostileMs: 1_000 }),
    edits: edit(UPLINK, "limits.memberSilenceBeats", "Number.POSITIVE_INFINITY"),
    shows: /does not stay connected|silent link/,
  },
  {
    name: "feed: the leader never misses an edge",
    rule: "the wills and presences of a dead edge end",
    nodes: 1,
    conditions: withEdges(),
    edits: edit("src/node/maintenance.ts", "group.edges.isVouchedFor(node)", "true"),
    shows: /does not forget/,
  },
  {
    name: "feed: the state keeps the last batch of a forgotten edge",
    rule: "the state forgets the name of a dead edge",
    nodes: 1,
    conditions: withEdges(),
    edits: edit(
      "src/state-machine/sessions/rules/node-commands.ts",
      "state.origins.forget(command.node);",
      "",
    ),
    shows: /keeps the name/,
  },
];
