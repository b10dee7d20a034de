/** Applies the deny rules of the worker on whose behalf a command was submitted. */
import type { CommandActor } from "../../access/commands.ts";
import type { State } from "../../state.ts";
import { deniedAmong, NO_FILTERS } from "../consumer-permissions.ts";
import type { ConsumerState } from "../consumer-state.ts";

/** Returns the filters of the consumer's topics that are denied to `actor`. A node's own commands have no actor. */
export function deniedTo(
  { access }: State,
  consumer: ConsumerState,
  actor?: CommandActor,
): readonly string[] {
  if (!actor?.identity || !consumer.withholds) return NO_FILTERS;
  return deniedAmong(access.permissionsOf(actor.identity, ""), consumer.settings.filters);
}

/** Returns whether a deny rule keeps `actor` from a job, which it then may not complete either. */
export function isJobDenied(
  state: State,
  held: { consumer: number; job: number },
  actor?: CommandActor,
): boolean {
  const consumer = state.consumers.byNumber(held.consumer);
  const job = consumer?.table.get(held.job);
  return (
    consumer !== undefined && job !== undefined && consumer.isDenied(job, deniedTo(state, consumer, actor))
  );
}
