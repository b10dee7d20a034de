/** The floor for one publish at a time: a socket, a durable write and nothing else. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseAddress } from "../../lib/server.js";
import { type Contestant, floor } from "../contestants.js";
import { judgeStored, type Store } from "./store.js";

/** Written beforehand, so that a write changes no metadata. Enough for half a million publishes. */
const LOG_BYTES = 64 * 1024 * 1024;

/** Each PUBLISH in the file begins with the length of its topic and the topic. */
function countIn(log: string, channel: string): number {
  return readFileSync(log, "latin1").split(`\0${String.fromCharCode(channel.length)}${channel}`).length - 1;
}

export const floorStore: Contestant<Store> = {
  ...floor,
  async start(group) {
    const log = join(group.directory(0), "log");
    writeFileSync(log, Buffer.alloc(LOG_BYTES), { flush: true });
    const { mqtt } = await group.script("peers/floor.js", { FLOOR_LOG: log }, {});
    return {
      protocol: "mqtt",
      route: async () => parseAddress(mqtt),
      prove: (channel, acknowledged) => judgeStored([log], async () => countIn(log, channel), acknowledged),
    };
  },
};
