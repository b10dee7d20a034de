/** Updates consumers after changes elsewhere in the state, such as new access rules or a restore. */

import type { State } from "../../state.ts";
import type { ConsumerState } from "../consumer-state.ts";
import { followUser } from "../withholding.ts";

const COPIED =
  "pushes are paused, because the data was restored from a copy: resume the consumer if it should call its address";

/**
 * The placeholder for a consumer's user after that user is removed. It is not a valid user name, so it has no
 * permissions, and a new user with the old name inherits nothing.
 */
const REMOVED = "@removed";

/**
 * Updates the permissions of all consumers directly after the access rules change. `removed` holds the users
 * that the change deleted.
 */
export function refreshConsumerPermissions(state: State, removed: ReadonlySet<string>): void {
  const { consumers, access, timeMs } = state;
  for (const consumer of consumers.all()) {
    dropWorkers(state, consumer, removed);
    const { settings, isUnauthorized } = consumer;
    // Let the nodes check their waiting pulls, whose deny rules may have been removed.
    if (consumer.pulls.some(({ denied }) => denied.length > 0)) consumers.touch(consumer);
    if (settings.user === "") continue;
    if (removed.has(settings.user)) {
      consumers.touch(consumer);
      consumer.settings = { ...settings, user: REMOVED };
      consumer.revision = state.takeSource();
      consumer.note(`its user ${JSON.stringify(settings.user)} was removed: give it another`, timeMs);
    }
    const before = consumer.permissions.ofUser;
    if (consumer.refreshPermissions(access) && consumers.isRecording) {
      consumers.touch(consumer);
      consumer.history.beginAfter(state.head);
      if (consumers.withholds) followUser(consumer, before, state);
      if (consumer.isFull) consumers.setFull(consumer, true);
    }
    if (consumer.isUnauthorized !== isUnauthorized) consumers.touch(consumer);
  }
}

/**
 * Removes deleted users from a consumer's `workers`, so that a new user with the same name does not inherit
 * the permission to pull.
 */
function dropWorkers(state: State, consumer: ConsumerState, removed: ReadonlySet<string>): void {
  const { settings } = consumer;
  if (!settings.workers?.some((name) => removed.has(name))) return;
  state.consumers.touch(consumer);
  consumer.settings = { ...settings, workers: settings.workers.filter((name) => !removed.has(name)) };
  consumer.revision = state.takeSource();
}

/**
 * Pauses all push consumers, so that a cluster restored from a copy does not call the same endpoints as the
 * original. See `Hooks.stateCopied` for `isOffline`.
 */
export function pausePushes({ consumers, timeMs }: State, isOffline: boolean): void {
  for (const consumer of consumers.all()) {
    if (isOffline) consumers.store(consumer);
    else consumers.touch(consumer);
    // Drop the workers' waiting requests for jobs, which were made to the old cluster. A node of the restored
    // cluster may have the same id and restart count as an old one, and would be sent jobs that nobody is
    // waiting for.
    consumer.pulls = [];
    if (!consumer.isPushed) continue;
    consumer.disown();
    consumer.downSinceMs = 0;
    consumer.failingSinceMs = 0;
    if (!consumer.isPaused) consumer.note(COPIED, timeMs);
    consumer.isPaused = true;
  }
}
