/** Ordinary devices that are ahead of a limit of ten publishes a second. The limit should only slow them down. */

import { once } from "node:events";
import { publishPacket } from "../../../lib/mqtt-packets.ts";
import { connectMqtt } from "../../../lib/mqtt-socket.ts";
import { waitUntil } from "../../../lib/support.ts";
import { times } from "../counting.ts";
import { type LimitedUser, onMemberAndEdge } from "../limited-users.ts";
import { type Program, type Stage, TIMEOUT_MS } from "../stage.ts";
import {
  type Batch,
  type Upload,
  type Uploader,
  withMosquittoPub,
  withMqttJs,
  withPaho,
} from "../uploaders.ts";
import { bad, type Count, good } from "../verdict.ts";

export const RATE_LIMITS: Readonly<Record<string, Program>> = {
  "alarm-after-readings": alarmAfterReadings,
  "interrupted-upload": interruptedUpload,
  "shared-user": sharedUser,
  "piped-upload": pipedUpload,
  "will-after-readings": willAfterReadings,
  "sleeping-device": sleepingDevice,
};

const CLIENTS: Readonly<Record<string, Uploader>> = {
  "MQTT.js": withMqttJs,
  Paho: withPaho,
  mosquitto_pub: withMosquittoPub,
};

/** How long a program waits for an upload that takes up to 20 seconds at the limit. */
const UPLOAD_MS = 40_000;
/** How long a device waits for the one before it, whose upload takes minutes on an old release. */
const TURN_MS = 5_000;

/** A device sends its buffered readings at QoS 0, and then an alarm at QoS 1. */
function alarmAfterReadings(stage: Stage): Promise<Count[]> {
  return onMemberAndEdge(stage, CLIENTS, async (user, uploader) => {
    const batches: Batch[] = [readings(100, 0), { qos: 1, payloads: ["alarm"] }];
    await within(UPLOAD_MS, uploader(stage, uploadOf(user, batches)));
    await user.stored(101, TIMEOUT_MS);
    const sent = batches.flatMap(({ payloads }) => payloads);
    return [all("stored in order", matching(await user.payloads(), sent), 101)];
  });
}

/** A device uploads 200 readings, and its link breaks once, after about three seconds. */
function interruptedUpload(stage: Stage): Promise<Count[]> {
  // A reading whose acknowledgement was under way when the link broke is stored twice, as QoS 1 allows.
  const few = { required: 220, tolerance: 0.05 };
  // MQTT.js resends without the DUP flag, so the node cannot tell a resend at QoS 1 from a new, identical message.
  const many = { required: 400, tolerance: 0.05 };
  const variants: Record<string, readonly [Uploader, Batch["qos"], Partial<Count>]> = {
    "MQTT.js": [withMqttJs, 1, many],
    "MQTT.js at QoS 2": [withMqttJs, 2, { required: 200 }],
    Paho: [withPaho, 1, few],
    "Paho with 200 in flight": [(_, upload) => withPaho(stage, upload, 200), 1, few],
    mosquitto_pub: [withMosquittoPub, 1, few],
  };
  return onMemberAndEdge(stage, variants, async (user, [uploader, qos, allowances]) => {
    const link = await stage.link(user.address);
    const breakLink = async (): Promise<void> => {
      await user.stored(40, UPLOAD_MS);
      link.set("closed");
      link.set("open");
    };
    const upload = { ...uploadOf(user, [readings(200, qos)]), address: link.address };
    await Promise.all([within(UPLOAD_MS, uploader(stage, upload)), breakLink()]);
    const payloads = await user.payloads();
    const different = new Set(payloads).size;
    return [
      all("different readings", different, 200),
      // Lost readings are counted too. Otherwise a release that loses some would seem to have fewer duplicates.
      bad("readings plus duplicates", 200 + payloads.length - different, allowances),
    ];
  });
}

/** Eight devices of one user upload a day's readings and disconnect. Another then connects to receive commands. */
function sharedUser(stage: Stage): Promise<Count[]> {
  return onMemberAndEdge(stage, CLIENTS, async (user, uploader) => {
    const upload = uploadOf(user, [readings(1_440, 0)]);
    // The devices take turns, because 48 at once overload a small machine. A refused one shows in the stored readings.
    for (const clientId of times(8, (index) => `${user.clientId}-${index}`))
      await within(TURN_MS, Promise.allSettled([uploader(stage, { ...upload, clientId })]));
    const stored = await user.stored(8 * 1_440, 2 * TIMEOUT_MS);
    const topic = `${user.account.name}/commands`;
    let commands = 0;
    const receive = async (): Promise<void> => {
      const device = await stage.device(user.address, user.login);
      device.on("message", () => commands++);
      await device.subscribeAsync(topic, { qos: 1 });
      await user.admin.publish(topic, "open");
      await waitUntil(() => commands > 0, TIMEOUT_MS);
    };
    await within(2 * TIMEOUT_MS, Promise.allSettled([receive()]));
    return [all("stored", stored, 8 * 1_440), all("commands received", commands, 1)];
  });
}

/** A script pipes a file into `mosquitto_pub -l`, which at QoS 0 disconnects as soon as it has written the lines. */
function pipedUpload(stage: Stage): Promise<Count[]> {
  const variants = { "QoS 0": readings(5_000, 0), "QoS 1": readings(80, 1) };
  return onMemberAndEdge(stage, variants, async (user, batch) => {
    await within(UPLOAD_MS, withMosquittoPub(stage, uploadOf(user, [batch])));
    await user.stored(batch.payloads.length, TIMEOUT_MS);
    return [all("stored in order", matching(await user.payloads(), batch.payloads), batch.payloads.length)];
  });
}

/** A device dies while a minute's worth of its readings is waiting. Its will message must not wait that minute. */
function willAfterReadings(stage: Stage): Promise<Count[]> {
  const variants = { "closed link": "closed", "silent link": "silent" } as const;
  return onMemberAndEdge(stage, variants, async (user, state) => {
    const link = await stage.link(user.address);
    const will = { topic: user.topic, payload: Buffer.from("offline"), qos: 1, retain: false } as const;
    const device = await stage.device(link.address, { ...user.login, keepalive: 2, will });
    const { payloads } = readings(600, 0);
    for (const payload of payloads) device.publish(user.topic, payload);
    await user.stored(20, TIMEOUT_MS);
    link.set(state);
    await user.stored(601, TIMEOUT_MS);
    const stored = await user.payloads();
    return [
      all("wills on time", Number(stored.at(-1) === "offline"), 1),
      all("stored in order", matching(stored, payloads), 600),
    ];
  });
}

/**
 * A device wakes, sends 40 readings at QoS 1, and closes its socket without waiting. When it wakes again, its packet
 * identifiers start over and its readings are the same, but they are new messages.
 */
function sleepingDevice(stage: Stage): Promise<Count[]> {
  const variants = {
    "clean session": { isClean: true, wakes: 1 },
    "persistent session": { isClean: false, wakes: 2 },
  };
  return onMemberAndEdge(stage, variants, async (user, { isClean, wakes }) => {
    const { address, account, clientId, topic } = user;
    const packets = times(40, (index) => publishPacket(topic, Buffer.from(String(index)), index + 1));
    for (let wake = 0; wake < wakes; wake++) {
      const { socket } = await connectMqtt({
        ...address,
        account,
        clientId,
        isClean,
        onClose: () => undefined,
      });
      socket.write(Buffer.concat(packets), () => socket.destroy());
      await once(socket, "close");
    }
    return [all("stored", await user.stored(40 * wakes, TIMEOUT_MS), 40 * wakes)];
  });
}

function readings(count: number, qos: Batch["qos"]): Batch {
  return { qos, payloads: times(count, String) };
}

function uploadOf({ address, account, clientId, topic }: LimitedUser, batches: readonly Batch[]): Upload {
  return { address, account, clientId, topic, batches };
}

/** A count that must reach its `total`. */
function all(name: string, value: number, total: number): Count {
  return good(`${name}, of ${total}`, value, { required: total });
}

/** Counts the payloads that are stored at the position at which they were sent. */
function matching(stored: readonly string[], sent: readonly string[]): number {
  return sent.filter((payload, index) => payload === stored[index]).length;
}

/** Waits for `work`, but no longer than `timeoutMs`, because an old release may never let an upload finish. */
function within(timeoutMs: number, work: Promise<unknown>): Promise<unknown> {
  return Promise.race([work, once(AbortSignal.timeout(timeoutMs), "abort")]);
}
