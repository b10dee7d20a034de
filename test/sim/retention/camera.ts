/** A simulated camera that publishes large pictures, mostly at QoS 0, and sometimes a small event at QoS 1 or 2. */

import { REFUSED_LETTERS_SINCE } from "../../../src/state-machine/cluster-version.ts";
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

/** The topic of the pictures. Some of the small events go to this topic too. */
const PICTURES = "keep/camera";
const EVENTS = [PICTURES, "keep/camera/events"];
/** The average number of messages while faults are injected. */
const MESSAGES = 60;
const PAUSE_ROUNDS = 10;

export function startCamera(setting: Setting, door: () => Life | null): void {
  const { world, profile } = setting;
  const chance = world.chance.stream("camera");
  const next = (number: number): void => {
    if (world.nowMs >= profile.hostileMs) return;
    const life = door();
    if (life !== null) publish(setting, life, `camera-${number}`, chance);
    // Under the default limits, the camera pauses now and then, to show that a history that gets nothing stays.
    const pauseMs = profile.disks !== null && chance.of(0.04) ? PAUSE_ROUNDS * profile.retentionPeriodMs : 0;
    world.after(pauseMs + chance.around(profile.hostileMs / MESSAGES), () => next(number + 1));
  };
  next(1);
}

function publish({ profile, ledger }: Setting, life: Life, id: string, chance: Chance): void {
  const isEvent = chance.of(0.2);
  const bytes = isEvent ? chance.whole(20, 60) : chance.whole(profile.pictureBytes / 2, profile.pictureBytes);
  const qos = isEvent || chance.of(0.05) ? chance.pick([1, 2] as const) : (0 as const);
  const body = { payload: payloadOf(id, bytes), contentType: contentTypeOf(id) };
  const messages = [{ ...body, qos, retain: false, expiresAtMs: 0, properties: new Uint8Array(0) }];
  const topic = isEvent ? chance.pick(EVENTS) : PICTURES;
  // A picture at QoS 0 passes the abandoned queue's full backlog, so that later jobs keep arriving.
  const isOneWay =
    qos === 0 &&
    profile.hasAbandonedQueue &&
    !profile.hasRules &&
    life.broker.state.clusterVersion >= REFUSED_LETTERS_SINCE;
  life.submit(
    {
      ...(isOneWay && { cannotBeTold: true }),
      kind: "publish",
      topic,
      messages,
      autoCreate: true,
      idempotency: null,
      sessionNumber: 0,
      receipt: null,
    },
    (result) => {
      if (result.kind === "published") ledger.acknowledged([id], result);
    },
  );
}
