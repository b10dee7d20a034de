/** What changes elsewhere in the state mean for consumers. */

import type { State } from "../../state.js";
import type { ConsumerState } from "../consumer-state.js";

const COPIED =
  "pushes are paused, because the data was restored from a copy: resume the consumer if it should call its address";

/** Takes the place of a removed user. No user can have this name, so it has no rights, and a later user of the old name inherits nothing. */
const REMOVED = "@removed";

/** Runs right after the rules have changed. `removed` are the users that the change took away. */
export function fitConsumers(state: State, removed: ReadonlySet<string>): void {
  const { consumers, access, timeMs } = state;
  for (const consumer of consumers.all()) {
    dropWorkers(state, consumer, removed);
    const { settings, isUnauthorized } = consumer;
    if (settings.user === "") continue;
    if (removed.has(settings.user)) {
      consumers.touch(consumer);
      consumer.settings = { ...settings, user: REMOVED };
      consumer.revision = state.takeSource();
      consumer.note(`its user ${JSON.stringify(settings.user)} was removed: give it another`, timeMs);
    }
    consumer.fitToRights(access);
    if (consumer.isUnauthorized !== isUnauthorized) consumers.touch(consumer);
  }
}

/** A later user of the same name must not inherit the right to pull. */
function dropWorkers(state: State, consumer: ConsumerState, removed: ReadonlySet<string>): void {
  const { settings } = consumer;
  if (!settings.workers?.some((name) => removed.has(name))) return;
  state.consumers.touch(consumer);
  consumer.settings = { ...settings, workers: settings.workers.filter((name) => !removed.has(name)) };
  consumer.revision = state.takeSource();
}

/** A copy of the data must not call the addresses that the original calls. `changed` hears of each consumer. */
export function pausePushes({ consumers, timeMs }: State, changed: (consumer: ConsumerState) => void): void {
  for (const consumer of consumers.all()) {
    changed(consumer);
    // A new node may have the id and the incarnation of an old one.
    consumer.pulls = [];
    if (!consumer.isPushed) continue;
    consumer.disown();
    consumer.downSinceMs = 0;
    consumer.failingSinceMs = 0;
    if (!consumer.isPaused) consumer.note(COPIED, timeMs);
    consumer.isPaused = true;
  }
}
