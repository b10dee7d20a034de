/** Checks a node's stored messages against all observed messages (ledger.ts), and its state against the applied log (history.ts). */
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import type { MemberLife } from "../nodes/member-life.ts";
import type { Setting } from "../nodes/setting.ts";
import { hasSmallBacklogs, mayTrim } from "../profile.ts";

async function messagesOf(life: MemberLife, through: number): Promise<StoredMessage[]> {
  const messages: StoredMessage[] = [];
  for (const { id } of life.replica.machine.topics.all()) {
    for (let after = 0; after < through;) {
      const query = { topics: { ids: [id] }, after, through, messagesMax: 100, bytesMax: 1 << 20 };
      const page = life.store.readRecent(query) ?? (await life.store.read(query));
      messages.push(...page.messages);
      after = page.next;
    }
  }
  return messages;
}

/** Checks that each message is stored once, at the position where it was first seen. A missing message must have been removed on purpose. */
async function checkStore(
  { world, ledger, profile, history }: Setting,
  id: string,
  life: MemberLife,
): Promise<void> {
  const through = life.store.lastPosition;
  const there = new Set<number>();
  const { restores } = life;
  const messages = await messagesOf(life, through);
  // A snapshot was installed during the read, so the result mixes two states.
  if (life.restores !== restores || restores % 2 === 1) return;
  life.removals.check();
  for (const message of messages) {
    const { position } = message;
    world.check(!there.has(position), () => `node ${id} keeps position ${position} twice`);
    there.add(position);
    ledger.observe(`the store of node ${id}`, message);
  }
  for (const { position, topicId, qos, id: messageId } of ledger.facts) {
    if (position > through) break;
    // Skip deleted topics. After a restart, their messages may be gone before the node has replayed the deletion.
    if (there.has(position) || ledger.isDeleted(topicId)) continue;
    // `LossAudit` has already checked that retention was allowed to remove what it removed.
    const topics = { ids: [topicId] };
    if (ledger.hasEnded(topicId) || position <= life.store.trimmedThrough(topics, 0, 0)) continue;
    // A message may be missing for two more reasons: it was damaged and no other member still had it, or a rewrite has
    // omitted it, as one with QoS 0 from a full session backlog. In both cases, readers must be notified of the gap.
    const mayBeGivenUp = mayTrim(profile) && (profile.files?.corruptionMs ?? 0) > 0;
    const mayBeDropped =
      history.losses.mayOmit(id, topicId, position) ?? (qos === 0 && hasSmallBacklogs(profile));
    const isBacklog = qos > 0 && !history.losses.letters.handled.has(position);
    const isInGap = life.store.trimmedThrough(topics, position - 1, position, isBacklog) >= position;
    world.check(
      isInGap && (mayBeGivenUp || mayBeDropped),
      () => `node ${id} has lost ${messageId} at position ${position}`,
    );
  }
}

/** Checks that a node that has applied every entry has the same state as the reference machine, which never crashes. */
function checkState({ world, ledger, history }: Setting, id: string, life: MemberLife): void {
  const { machine } = life.replica;
  if (machine.appliedIndex !== history.lastIndex) {
    const isBehind = machine.appliedIndex < history.lastIndex && !life.isAlone;
    world.check(
      isBehind,
      () => `node ${id} serves at entry ${machine.appliedIndex}, ${history.lastIndex} were applied`,
    );
    return;
  }
  world.check(
    machine.stateHash() === history.machine.stateHash(),
    () => `node ${id} has another state at entry ${machine.appliedIndex} than the history gives`,
  );
  world.check(
    life.store.lastPosition === ledger.head,
    () => `node ${id} ends at position ${life.store.lastPosition}, ${ledger.head} were seen`,
  );
  const expected = ledger.retained();
  const retained = machine.retained.matching(["#"], life.broker.nowMs());
  for (const { topic, position } of retained) {
    const due = expected.get(topic.name);
    world.check(
      due === position,
      () => `node ${id} retains ${position} of ${topic.name}, ${due} is the last`,
    );
    expected.delete(topic.name);
  }
  for (const [topic, position] of expected) {
    const mayExpire = (ledger.at(position)?.expiresAtMs ?? 0) > 0;
    world.check(mayExpire, () => `node ${id} does not retain ${position} of ${topic}`);
  }
}

export async function inspect(setting: Setting, id: string, life: MemberLife): Promise<void> {
  await checkStore(setting, id, life);
  if (!life.scope.alive || life.restores % 2 === 1) return;
  checkState(setting, id, life);
  const hash = life.replica.machine.stateHash();
  setting.world.tell(`n${id}`, `inspected: applied ${life.replica.appliedIndex}, state ${hash}`);
}
