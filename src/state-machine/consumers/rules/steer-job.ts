/** Applies an operator's requests to redrive or discard a consumer's failed jobs and dead letters. */

import { discardLetters, JOB_NOT_FOUND, redriveLetters, settleLetter } from "../../dead-letters/steering.ts";
import { type CommandResult, DONE } from "../../effects.ts";
import type { State } from "../../state.ts";
import type { LetterSource, SteerJobCommand } from "../commands.ts";
import type { ConsumerState } from "../consumer-state.ts";

type Action = SteerJobCommand["action"];

export function applySteerJob(
  state: State,
  consumer: ConsumerState,
  { action, target }: SteerJobCommand,
): CommandResult {
  if (typeof target === "number") return steerUnfinished(state, consumer, target, action);
  if (target !== "letters") return steerLetter(state, consumer, target, action);
  if (action === "redrive") redriveLetters(consumer, state.head);
  else discardLetters(consumer, state.head);
  return DONE;
}

function steerUnfinished(
  { timeMs }: State,
  consumer: ConsumerState,
  number: number,
  action: Action,
): CommandResult {
  const { table } = consumer;
  const job = table.get(number);
  if (job === undefined || job.state === "bookmark") return JOB_NOT_FOUND;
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
  const result = settleLetter(consumer, state.topics.byName(consumer.deadTopic), letter);
  if (result === DONE && action === "redrive") consumer.table.add(letter, true);
  return result;
}
