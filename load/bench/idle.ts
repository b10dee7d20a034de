/** The cost of doing nothing: a node at rest, and idle connections. */
import { residentMib, threadMeter } from "../lib/machine.js";
import { connectMqtt } from "../lib/mqtt-socket.js";
import { delay } from "../lib/support.js";
import { formatNumber } from "../lib/table.js";
import { type Broker, builds, floor, jangada, LOAD_CPU, mosquitto } from "./contestants.js";
import { contest, MARGIN_MS, type Measure, type Part, withLoader } from "./rounds.js";
import { startThree } from "./stores/jangada.js";
import { at } from "./stores/store.js";

/** V8 shrinks its heap during the first half minute. */
const START_UP_MS = 35_000;
const REST_SECONDS_MIN = 5;
/** Time for the garbage collector and the kernel. */
const SETTLE_MS = 3_000;

export const rest: Part = {
  title: "At rest",
  columns: { core: "share of a core", wakeUps: "wake-ups/s", memory: "memory" },
  note: `No client, from ${START_UP_MS / 1000} s after the start, in consecutive stretches of at least ${REST_SECONDS_MIN} s. A wake-up is a voluntary context switch of any thread. Of three nodes the largest figure counts. Proof: the servers still run, and take a connection after the last stretch.`,
  run(settings) {
    const resting =
      (isLast: boolean): Measure<Broker> =>
      async ({ mqtt }, { pids }) => {
        const meters = pids.map(threadMeter);
        await delay(Math.max(settings.seconds, REST_SECONDS_MIN) * 1000);
        const used = meters.map((read) => read());
        const most = (figure: "core" | "wakeUps"): number => Math.max(...used.map((one) => one[figure]));
        const memory = Math.max(...pids.map(residentMib));
        if (isLast)
          (await connectMqtt({ ...mqtt, clientId: "awake", onClose: () => undefined })).socket.destroy();
        return { core: most("core"), wakeUps: most("wakeUps"), memory, proof: "ok" };
      };
    const three = builds(settings, ", three nodes", async (group, build) =>
      at(await startThree(group, build), 0),
    );
    const contestants = [...jangada(settings, { pinned: false }), ...three, mosquitto({ pinned: false })];
    const { rounds, keys } = settings;
    const works = Array.from(
      { length: rounds },
      (_, round) => ["no client", resting(round === rounds - 1)] as const,
    );
    return contest<Broker>(
      { rounds: 1, keys },
      { contestants, works, together: true, warmUp: () => delay(START_UP_MS) },
    );
  },
};

function connecting(count: number): Measure<Broker> {
  return ({ mqtt }, group) =>
    withLoader("mqtt-connections", LOAD_CPU, async (loader) => {
      const settled = (): Promise<number> => delay(SETTLE_MS).then(() => group.memory);
      const memory = await settled();
      const kibEach = async (): Promise<number> => (((await settled()) - memory) * 1024) / count;
      const rate = await loader.ask<number>("connect", { ...mqtt, count }, MARGIN_MS);
      const connected = await kibEach();
      const subscribes = await loader.ask<number>("subscribe", {}, MARGIN_MS);
      const subscribed = await kibEach();
      const closed = await loader.ask<number>("closed");
      return {
        rate,
        subscribes,
        memory,
        connected,
        subscribed,
        proof: closed === 0 ? "ok" : `${closed} CLOSED`,
      };
    });
}

export const connections: Part = {
  title: "Connections",
  columns: {
    rate: "connects/s",
    subscribes: "subscribes/s",
    connected: "memory each",
    subscribed: "with a subscription",
    memory: "without connections",
  },
  note: "Idle MQTT connections with clean sessions and no keep-alive, opened 200 at a time. Node's floor is a server that only answers. Proof: every connection and subscription is accepted, and none is closed.",
  run(settings) {
    const count = settings.given.number("count", 10_000);
    return contest<Broker>(settings, {
      contestants: [...jangada(settings), floor, mosquitto()],
      works: [[`${formatNumber(count)} connections`, connecting(count)]],
    });
  },
};
