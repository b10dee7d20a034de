/** Compatibility programs with well-behaved clients, which together transfer more data than a small node's connection buffers hold. */

import { randomBytes } from "node:crypto";
import { generate } from "mqtt-packet";
import { letters } from "../../../lib/noise.ts";
import type { Server } from "../../../lib/server.ts";
import { openSse } from "../../../lib/sse-stream.ts";
import { delay, waitUntil } from "../../../lib/support.ts";
import { uploadOverHttp, uploadOverMqtt } from "../../flood/slow-clients.ts";
import { storedSoon, times } from "../counting.ts";
import { type Program, type Stage, urlOf } from "../stage.ts";
import { bad, type Count, good } from "../verdict.ts";

export const BUFFERS: Readonly<Record<string, Program>> = {
  "simultaneous-uploads": simultaneousUploads,
  "qos-0-uploads": qos0Uploads,
  "slow-readers": slowReaders,
  "history-during-uploads": historyDuringUploads,
};

const CLIENTS = 50;
const PICTURE_BYTES = 900_000;

/** Cameras upload a picture each at the same moment over slow links, with QoS 1, and reconnect if necessary. */
async function simultaneousUploads(stage: Stage): Promise<Count[]> {
  const node = await smallNode(stage);
  const link = await stage.link(node.mqtt);
  link.throttle(500_000);
  // On a busy machine, a node may refuse a connection as unavailable. By default, MQTT.js then never tries again.
  const options = { reconnectPeriod: 1_000, reconnectOnConnackError: true };
  const cameras = await Promise.all(times(CLIENTS, () => stage.device(link.address, options)));
  let acknowledged = 0;
  for (const [index, camera] of cameras.entries()) {
    camera.publish(`cameras/${index}`, randomBytes(PICTURE_BYTES), { qos: 1 }, (error) => {
      if (!error) acknowledged += 1;
    });
  }
  await waitUntil(() => acknowledged === CLIENTS, 60_000);
  return [good("acknowledged, of 50", acknowledged)];
}

/** The cameras use QoS 0. All uploads are nearly complete at the same time, and then finish one by one. */
async function qos0Uploads(stage: Stage): Promise<Count[]> {
  const node = await smallNode(stage);
  const client = stage.client(node.http);
  const payload = randomBytes(PICTURE_BYTES);
  const packet = generate({ cmd: "publish", topic: "pictures", payload, qos: 0, dup: false, retain: false });
  const cameras = await Promise.all(times(CLIENTS, () => stage.device(node.mqtt, { keepalive: 0 })));
  for (const part of [packet.subarray(0, -1_000), packet.subarray(-1_000)]) {
    for (const { stream } of cameras) {
      stream.write(part);
      // Waiting for a commit keeps the cameras from outrunning the node.
      await client.publish("thermometer", "21");
    }
  }
  return [good("stored, of 50", await storedSoon(client, "pictures", CLIENTS), { tolerance: 0.15 })];
}

/** Pages replay a camera's pictures, and are too busy to read at first. They resume as an `EventSource` does. */
async function slowReaders(stage: Stage): Promise<Count[]> {
  const node = await smallNode(stage);
  const client = stage.client(node.http);
  for (let picture = 0; picture < 6; picture++) await client.publish("camera", letters(PICTURE_BYTES));
  let delivered = 0;
  let disconnects = 0;
  const read = async (busyMs: number, lastId: string | null): Promise<void> => {
    const stream = await openSse(node.http, "/stream?topic=camera&from=earliest", lastId, {
      onEvent: ({ id, data }) => {
        lastId = id ?? lastId;
        if (data.length >= PICTURE_BYTES) delivered += 1;
      },
      onClose: () => {
        disconnects += 1;
        // This fails once the program has ended and its node is gone.
        read(0, lastId).catch(() => undefined);
      },
    });
    stream.pause();
    await delay(busyMs);
    stream.resume();
  };
  await Promise.all(times(CLIENTS, () => read(5_000, null)));
  await waitUntil(() => delivered >= 6 * CLIENTS, 60_000);
  return [good("delivered, of 300", delivered), bad("disconnects", disconnects)];
}

/** A page polls a chat's history, while cameras upload over slow links to a node that has nearly used up its memory. */
async function historyDuringUploads(stage: Stage): Promise<Count[]> {
  const node = await smallNode(stage, 150);
  const client = stage.client(node.http);
  for (let line = 0; line < 500; line++) await client.publish("chat", letters(1_000));
  const picture = randomBytes(PICTURE_BYTES);
  // The cameras begin in turn. Otherwise a race decides whether the node already counts the earlier uploads.
  const uploads = times(3, (turn) => [
    delay(300 * turn).then(() => uploadOverHttp(node.http, "/topics/pictures/messages", picture)),
    delay(300 * turn).then(() => uploadOverMqtt(node.mqtt, "pictures", picture)),
  ]);
  let served = 0;
  for (let poll = 0; poll < 20; poll++) {
    await delay(250);
    const response = await fetch(`${urlOf(node.http)}/topics/chat/messages?last=100`);
    await response.arrayBuffer();
    if (response.ok) served += 1;
  }
  const accepted = (await Promise.all(uploads.flat())).filter(Boolean).length;
  return [good("pages, of 20", served), good("uploads, of 6", accepted)];
}

/**
 * Starts a node that sizes itself for a container of 256 MiB, of which `ballastMib` are already in use. A real
 * cgroup would need root.
 */
function smallNode(stage: Stage, ballastMib = 0): Promise<Server> {
  const setup = `process.constrainedMemory=()=>2**28;globalThis.ballast=Buffer.alloc(${ballastMib}*2**20,1)`;
  return stage.node({ nodeArgs: ["--import", `data:text/javascript,${setup}`] });
}
