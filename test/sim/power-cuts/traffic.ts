/** The commands of a power-cut simulation. Most are QoS 0 readings, mixed with every kind of command that must be synced. */
import { type Command, NO_PROPERTIES, type PublishCommand } from "../../../src/state-machine/command.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import { put } from "../../unit/consumers/script.ts";
import type { Chance } from "../world/chance.ts";

/** A topic that retention empties continuously. */
export const SHORT_LIVED = "short-lived";
/** A consumer makes jobs of this topic's messages. */
export const JOBS = "jobs";
const WATCHED = "watched";
const SESSION = 7;

export function setUpCommands(machine: Machine, chance: Chance): Command[] {
  const settings = { filter: WATCHED, where: [], when: "t > 8", until: "", forMs: chance.pick([0, 0, 20]) };
  return [
    { kind: "create-topic", topic: SHORT_LIVED, retention: { ageMs: 10 }, ifMissing: true },
    { kind: "set-alarm", name: "hot", settings },
    put(machine, "worker", { filters: [JOBS] }),
  ];
}

/** Returns a command whose payload contains `serial`. With probability `mix`, it is not a plain reading. */
export function nextCommand(chance: Chance, serial: number, mix: number): Command {
  const publish = (topic: string, qos: 0 | 1 | 2, sessionNumber = SESSION): PublishCommand => {
    const padding = "x".repeat(chance.pick([0, 0, 0, 700]));
    const payload = Buffer.from(JSON.stringify({ serial, t: chance.pick([1, 9]), padding }));
    const retain = chance.of(0.1);
    const messages = [{ payload, qos, retain, contentType: "", expiresAtMs: 0, properties: NO_PROPERTIES }];
    return {
      kind: "publish",
      topic,
      messages,
      sessionNumber,
      autoCreate: true,
      idempotency: null,
      receipt: null,
    };
  };
  if (!chance.of(mix)) return publish(`room/${chance.whole(1, 30)}`, 0);
  const delay = { key: String(serial), delayMs: chance.whole(1, 400), atMs: 0, expirySeconds: null };
  return chance.pick<Command>([
    publish("room/1", 1),
    publish("room/2", 2),
    publish("over-http", 0, 0),
    publish(JOBS, 0),
    publish(WATCHED, 0),
    publish(WATCHED, 0),
    publish(SHORT_LIVED, 0),
    publish(SHORT_LIVED, 0),
    { ...publish("delayed", 2), ...delay, kind: "delay", clientId: "" },
  ]);
}
