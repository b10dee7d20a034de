import type { Command } from "../../../src/state-machine/command.ts";

export function holdOf(topic: string, hold: number, graceMs = 0, info: string | null = null): Command {
  return { kind: "hold-presence", hold, topic, graceMs, clientId: "", autoCreate: true, info };
}

export const releaseOf = (hold: number): Command => ({ kind: "release-presence", hold });
