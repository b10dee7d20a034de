/**
 * Stops what may have been set up with a leaked password. The password must have been replaced already, which ends
 * the user's connections, cookies, tickets and wills, and keeps the thief from adding more.
 *
 * The commands are the node's own, because an administrator may just have replaced the password of this very request.
 */
import { formatCount, quoted } from "../../../../common/format.ts";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { ADMINS, type User } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import type { DelayedView } from "../../../state-machine/delays/delay-view.ts";
import { quoteIfNeeded } from "../access/changes.ts";
import { type HttpContext, submitted } from "../context.ts";

const CANCELLED_PER_STEP = 1_000;
const NAMED_MAX = 20;

const REVIEW =
  "an administrator's password can also add users, grants, issuers and retention rules, and download a backup with all secrets; check the audit log and jangada access export";

/** Returns what was stopped, and what the operator should check. Throws `JangadaError` if it could not finish. */
export async function stopWorkOf(context: HttpContext, { name, groups }: User): Promise<string[]> {
  try {
    const notes = [...(await cancelDelayedOf(context, name)), ...sessionNotes(context, name)];
    return groups.includes(ADMINS) ? [...notes, ...(await pausePushes(context)), REVIEW] : notes;
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    const detail = `${error.message}; the old password no longer works, but not everything was stopped: repeat this`;
    throw new JangadaError(error.code, detail);
  }
}

async function cancelDelayedOf(context: HttpContext, user: string): Promise<string[]> {
  const { state } = context.broker;
  const found: DelayedView[] = [];
  await systemScheduler.each(state.delayed(null), (waiting) => {
    if (waiting.user === user) found.push(waiting);
  });
  const cancel = async ({ topic, key, dueMs }: DelayedView): Promise<void> => {
    // A message that has been published meanwhile has no due time, and another may have its key.
    if (dueMs === 0) return;
    await submitted(context, { kind: "cancel-delay", topic, key, user }).catch((error: unknown) => {
      if (!(error instanceof JangadaError && error.code === "delayed_not_found")) throw error;
    });
  };
  for (let at = 0; at < found.length; at += CANCELLED_PER_STEP)
    await Promise.all(found.slice(at, at + CANCELLED_PER_STEP).map(cancel));
  const notes = found
    .slice(0, NAMED_MAX)
    .map(
      ({ topic, key, schedule }) =>
        `cancelled the ${schedule ? "schedule" : "delayed message"} ${quoteIfNeeded(key)} of ${quoteIfNeeded(topic)}`,
    );
  const more = found.length - notes.length;
  return more > 0 ? [...notes, `cancelled ${formatCount(more, "more delayed message")} or schedules`] : notes;
}

/** Names the user's persistent sessions. They stay, because only the operator can tell which are the thief's. */
function sessionNotes({ broker: { state } }: HttpContext, user: string): string[] {
  const ids = state.sessions.ofUsers([user]).map(({ clientId }) => quoteIfNeeded(clientId));
  if (ids.length === 0) return [];
  const more = ids.length > NAMED_MAX ? ` and ${ids.length - NAMED_MAX} more` : "";
  return [
    `these sessions keep their messages: ${ids.slice(0, NAMED_MAX).join(", ")}${more}; jangada sessions rm removes one that you do not know`,
  ];
}

/** Pauses all webhooks and bridges, because they do not record who has set them up. Their messages wait. */
async function pausePushes(context: HttpContext): Promise<string[]> {
  const running = [...context.broker.state.consumers.all()].filter(
    ({ settings, isPaused }) => settings.destination !== "" && !isPaused,
  );
  const unchanged = { seek: null, redrives: false };
  await Promise.all(
    running.map(({ name, revision, settings }) =>
      submitted(context, { kind: "put-consumer", name, revision, settings, isPaused: true, ...unchanged }),
    ),
  );
  return running.map(
    ({ name }) => `paused ${name}; check where it sends, and run jangada consumer resume ${quoted(name)}`,
  );
}
