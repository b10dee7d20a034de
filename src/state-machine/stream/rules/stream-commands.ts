/**
 * Applies the commands that raise the cluster version, record a change of the wall clock, and set the random
 * suffix of event ids.
 */
import {
  NEWEST_CLUSTER_VERSION,
  unknownClusterVersion,
  WORKER_TIMEOUTS_SINCE,
} from "../../cluster-version.ts";
import { followDates } from "../../delays/rules/follow-dates.ts";
import { type CommandResult, DONE } from "../../effects.ts";
import { FORMER_TAGS_MAX, MORE_FORMER_TAGS_MAX } from "../../records/records.ts";
import { DEADLINES_SINCE, DEFERRED_SYNC_SINCE, DROPS_SINCE, UNCONFIRMED_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import type { AdoptClusterVersionCommand, CorrectDatesCommand, GenesisCommand } from "../commands.ts";

/**
 * Raises the cluster version. Throws `FatalError` `command_version` if this node does not support the
 * version, because its state would diverge from its peers.
 */
export function applyAdopt(state: State, { clusterVersion }: AdoptClusterVersionCommand): CommandResult {
  if (clusterVersion > NEWEST_CLUSTER_VERSION) throw unknownClusterVersion("command_version", clusterVersion);
  if (state.clusterVersion < DROPS_SINCE && clusterVersion >= DROPS_SINCE)
    state.recordingStart.beginDrops(state.head);
  if (state.clusterVersion < UNCONFIRMED_SINCE && clusterVersion >= UNCONFIRMED_SINCE)
    state.recordingStart.beginUnconfirmed(state.head);
  const hadTimeouts = state.clusterVersion >= WORKER_TIMEOUTS_SINCE;
  if (clusterVersion > state.clusterVersion) state.clusterVersion = clusterVersion;
  if (!hadTimeouts && clusterVersion >= WORKER_TIMEOUTS_SINCE) state.shares.beginTimeouts();
  return DONE;
}

export function applyCorrectDates(state: State, { offsetMs }: CorrectDatesCommand): CommandResult {
  const stepMs = offsetMs - state.calendar.offsetMs;
  if (stepMs === 0) return DONE;
  state.calendar.correct(state.timeMs, offsetMs);
  followDates(state, stepMs);
  return DONE;
}

const STREAM_TAG = /^[a-z0-9]{4}$/;

/**
 * Sets or replaces the random suffix of event ids. A node that starts from an older copy of its data reuses
 * message positions, so it needs a new suffix to keep event ids unique. Earlier suffixes are remembered, so
 * that a subscriber can still resume from an old event id.
 */
export function applyGenesis(
  state: State,
  { streamTag, renews = "", through, afterCrash }: GenesisCommand,
): CommandResult {
  if (!STREAM_TAG.test(streamTag)) {
    return { kind: "failed", code: "invalid_request", detail: "a stream tag is four of a-z and 0-9" };
  }
  if (afterCrash) {
    retireTag(state);
    state.streamTag = streamTag;
    return DONE;
  }
  if (state.streamTag !== renews) return DONE;
  if (renews !== "") for (const stateCopied of state.hooks.stateCopied) stateCopied(state, false);
  // After a restore, treat every client that the backup shows as online as having just disconnected. Each
  // then has its full grace period to reconnect before its retained "online" message is cleared.
  else if (state.clusterVersion >= DEADLINES_SINCE) state.presences.releaseAll(null, state.timeMs);
  retireTag(state, through);
  state.streamTag = streamTag;
  return DONE;
}

/**
 * Stops using the current suffix of event ids, as is needed after a restore from a backup. The suffix is
 * remembered, so that the ids of messages up to stream position `through` stay valid. A new suffix must be
 * set afterwards.
 */
export function retireTag(state: State, through = state.head): void {
  if (state.streamTag === "") return;
  const former = [...state.formerTags, { tag: state.streamTag, through }];
  const max = state.clusterVersion < DEFERRED_SYNC_SINCE ? FORMER_TAGS_MAX : MORE_FORMER_TAGS_MAX;
  state.formerTags = former.slice(-max);
  state.streamTag = "";
}
