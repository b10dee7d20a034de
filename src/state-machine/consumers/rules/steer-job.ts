/** Applies an operator's requests to redrive or discard a consumer's failed jobs and dead letters. */
import { limits } from "../../../base/limits/limits.js";
import { type CommandResult, DONE } from "../../effects.js";
import type { State } from "../../state.js";
import type { LetterSource, SteerJobCommand } from "../commands.js";
import type { ConsumerState } from "../consumer-state.js";
import { discardLetters } from "../discard-letters.js";

type Action = SteerJobCommand["action"];

const NOT_FOUND: CommandResult = Object.freeze({ kind: "failed", code: "job_not_found" });
const TOO_SCATTERED: CommandResult = Object.freeze({
  kind: "failed",
  code: "invalid_request",
  detail: `the remaining dead letters lie in ${limits.settledRangesMax} separate runs: redrive or discard the oldest one first, or all of them`,
});

export function applySteerJob(
  state: State,
  consumer: ConsumerState,
  { action, target }: SteerJobCommand,
): CommandResult {
  if (typeof target === "number") return steerUnfinished(state, consumer, target, action);
  if (target !== "letters") return steerLetter(state, consumer, target, action);
  if (action === "redrive") redriveLetters(state, consumer);
  else discardLetters(consumer, state.head);
  return DONE;
}

export function redriveLetters({ head }: State, { counts, letters }: ConsumerState): void {
  if (counts.dead === 0) return;
  letters.redrivenThrough = head;
  counts.dead = 0;
}

function steerUnfinished(
  { timeMs }: State,
  consumer: ConsumerState,
  number: number,
  action: Action,
): CommandResult {
  const { table } = consumer;
  const job = table.get(number);
  if (job === undefined || job.state === "bookmark") return NOT_FOUND;
  if (action === "discard") {
    table.remove(job);
    consumer.noteDrop(job, "discarded", job.lease, timeMs);
    if (job.state === "held" && table.held.size === 0) consumer.endFailing();
  } else if (job.state !== "leased") table.move(job, "waiting");
  return DONE;
}

function steerLetter(
  state: State,
  consumer: ConsumerState,
  letter: LetterSource,
  action: Action,
): CommandResult {
  const { letters, counts, table, deadTopic } = consumer;
  const { after, position, topicId } = letter;
  const topic = state.topics.byName(deadTopic);
  const isLetter = topic?.id === topicId && after < position && position <= topic.newestPosition;
  if (!isLetter || counts.dead === 0 || !letters.isDead(position)) return NOT_FOUND;
  const startsRange = letters.isDead(after);
  if (startsRange && letters.settled.length >= limits.settledRangesMax) return TOO_SCATTERED;
  letters.settle({ after, through: position });
  counts.dead -= 1;
  if (action === "redrive") table.add(letter, true);
  return DONE;
}
