/**
 * Patch: the data that a follower has not acknowledged stays within a window of `inflightMessagesMax` appends,
 * and of that many times `messageBytesMax` bytes. Only the append that fills the window may exceed the bytes.
 *
 * Without it, each heartbeat response lets the leader send another append to a follower that acknowledges
 * nothing. The engine also counts only messages, although one large entry can make a message very big.
 *
 * While the window is full, a heartbeat response triggers an empty append instead. If an earlier append was
 * lost, the follower rejects the empty one, and the leader resends. If an acknowledgement was lost, the
 * response replaces it. Followers need no patch for this.
 *
 * Upstream fixes: etcd-io/raft 42419da, and its option `MaxInflightBytes`. Upstream does not count repeated
 * probes, the appends with which a leader finds the end of a follower's log.
 */
import engineInflights from "@coaty/consensus.raft/ported/tracker/inflights.js";
import type engineProgress from "@coaty/consensus.raft/ported/tracker/progress.js";
import type { EngineLimits, NodeId } from "../../base/types.ts";
import { type Engine, pb, StateLeader, StateProbe, StateReplicate } from "./engine.ts";
import { payloadSize } from "./entry-sizes.ts";

type Progress = InstanceType<typeof engineProgress.Progress>;

interface Sent {
  /**
   * The payload bytes of the latest appends, oldest first. The engine counts how many of them are still
   * unacknowledged.
   */
  readonly appendBytes: number[];
  /** The payload bytes of the probes since the follower last responded to an append. */
  probeBytes: number;
}

/**
 * The window for probes, which the engine repeats after every heartbeat. On a slow link, the copies of a large one
 * would delay the entries that follow by minutes.
 */
const PROBE_BYTES_MAX = 16 * 1024;

// The engine calls this only to make room in a full window after a heartbeat response.
engineInflights.Inflights.prototype.freeFirstOne = () => undefined;

export function patchSendWindow({ raft }: Engine, limits: EngineLimits): void {
  const { inflightMessagesMax, messageBytesMax } = limits;
  const windowBytes = inflightMessagesMax * messageBytesMax;
  const probeBytesMax = Math.min(windowBytes, PROBE_BYTES_MAX);
  const engineAppend = raft.maybeSendAppend.bind(raft);
  const engineStep = raft.Step.bind(raft);
  const followers = new Map<NodeId, Sent>();

  function sentTo(id: NodeId): Sent {
    let sent = followers.get(id);
    if (sent === undefined) {
      sent = { appendBytes: [], probeBytes: 0 };
      followers.set(id, sent);
    }
    return sent;
  }

  function sendEmpty(to: NodeId, progress: Progress): boolean {
    const { raftLog } = raft;
    if (progress.next < raftLog.firstIndex()) {
      // An append needs the term of the preceding entry, which has been compacted. Let the engine offer a
      // snapshot.
      progress.BecomeProbe();
      return engineAppend(to, true);
    }
    const index = progress.next - 1;
    const [logTerm] = raftLog.term(index);
    raft.send(new pb.Message({ type: pb.MessageType.MsgApp, to, index, logTerm, commit: raftLog.committed }));
    if (progress.state === StateProbe) progress.probeSent = true;
    return true;
  }

  raft.maybeSendAppend = (to, sendIfEmpty) => {
    const progress = raft.prs.progress.get(to);
    if (progress === undefined || progress.IsPaused()) return engineAppend(to, sendIfEmpty);
    const sent = sentTo(to);
    if (unacknowledgedBytes(sent, progress) >= (progress.state === StateProbe ? probeBytesMax : windowBytes))
      return sendIfEmpty && sendEmpty(to, progress);
    if (!engineAppend(to, sendIfEmpty)) return false;
    const entries = raft.msgs.at(-1)?.entries ?? [];
    const bytes = entries.reduce((sum, entry) => sum + payloadSize(entry), 0);
    if (progress.state === StateProbe) sent.probeBytes += bytes;
    else if (entries.length > 0) sent.appendBytes.push(bytes);
    if (sent.appendBytes.length > inflightMessagesMax) sent.appendBytes.shift();
    return true;
  };

  raft.Step = (message) => {
    const { type, from, term } = message;
    const isForLeader = raft.state === StateLeader && term === raft.term;
    const progress = isForLeader ? raft.prs.progress.get(from) : undefined;
    if (progress === undefined) return engineStep(message);
    if (type === pb.MessageType.MsgAppResp) sentTo(from).probeBytes = 0;
    // The engine sends nothing to a follower that has the maximum number of appends in flight.
    if (type === pb.MessageType.MsgHeartbeatResp && progress.state === StateReplicate && progress.IsPaused())
      sendEmpty(from, progress);
    return engineStep(message);
  };
}

function unacknowledgedBytes({ appendBytes, probeBytes }: Sent, { state, inflights }: Progress): number {
  if (state === StateProbe) return probeBytes;
  let bytes = 0;
  for (let nth = inflights?.count() ?? 0; nth > 0; nth -= 1) bytes += appendBytes.at(-nth) ?? 0;
  return bytes;
}
