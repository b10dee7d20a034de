/** Creates persistent sessions that subscribe, disconnect and never return, so that their backlogs only grow. */
import { SESSION_NEVER_EXPIRES } from "../../../src/state-machine/command.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { OFFLINE_PREFIX } from "./log-model.ts";

const FILTERS = ["keep/camera/#", "keep/camera/#", "keep/#"];
const RETRY_TICKS = 10;

export function createOfflineSessions({ world, profile, history }: Setting, door: () => Life | null): void {
  const chance = world.chance.stream("offline sessions");
  const attempt = (number: number): void => {
    if (world.nowMs >= profile.hostileMs) return;
    if (history.losses.log.offlineCursors.length >= profile.offlineSessions) return;
    const life = door();
    if (life !== null) subscribeAndLeave(life, OFFLINE_PREFIX + number, chance.pick(FILTERS));
    world.after(RETRY_TICKS * profile.tickMs, () => attempt(number + 1));
  };
  attempt(1);
}

function subscribeAndLeave(life: Life, clientId: string, filter: string): void {
  const options = { share: "", noLocal: false, retainAsPublished: false, subscriptionId: 0 };
  const subscriptions = [{ ...options, filter, qos: 1, retainHandling: 2 } as const];
  const expirySeconds = SESSION_NEVER_EXPIRES;
  life.submit({ kind: "open-session", clientId, cleanStart: true, expirySeconds, will: null }, (opened) => {
    if (opened.kind !== "opened") return;
    const { session, epoch } = opened;
    life.submit({ kind: "subscribe", session, epoch, subscriptions }, () =>
      life.submit(
        { kind: "close-session", session, epoch, withWill: false, expirySeconds, sentThrough: 0 },
        () => undefined,
      ),
    );
  });
}
