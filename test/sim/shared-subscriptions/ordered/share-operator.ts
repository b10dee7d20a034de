/** A simulated operator who makes the shared subscription ordered, and sometimes changes that while messages wait. */
import type { Life } from "../../nodes/life.ts";
import type { Setting } from "../../nodes/setting.ts";

/** The probability that the operator changes a setting that is in force, each time that it looks. */
const CHANGE_CHANCE = 0.01;

/** `nodes` returns the processes that accept clients. The results are ignored, because `KeyBook` reads the log. */
export function orderShare({ world, profile }: Setting, name: string, nodes: () => readonly Life[]): void {
  const chance = world.chance.stream("share operator");
  const look = (): void => {
    if (world.isCalm) return;
    world.after(chance.around(profile.whimMs), look);
    const lives = nodes();
    if (lives.length === 0) return;
    const life = chance.pick(lives);
    const isOrdered = life.broker.state.shares.settings.byName.has(name);
    if (isOrdered && !chance.of(CHANGE_CHANCE)) return;
    const order = isOrdered && chance.of(0.5) ? "none" : "topic";
    life.submit({ kind: "set-share", name, order, levels: chance.pick([0, 0, 0, 2]) }, () => undefined);
  };
  world.after(0, look);
}
