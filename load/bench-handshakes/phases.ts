/** The phases of `bench:handshakes`: the crowd's action in each, and the check of its outcome. */
import type { Loader } from "../lib/loader.js";
import type { Address } from "../lib/server.js";
import { formatNumber } from "../lib/table.js";
import type { CrowdArgs, CrowdReport, SilentArgs, SilentReport } from "../loaders/crowd.js";

export const PHASES = ["silent", "no-connect", "full", "resumed", "plain"] as const;
export type PhaseName = (typeof PHASES)[number];

/** The node's 5 s for a handshake, and half a second to accept and close. */
const SILENT_MS = 5_500;
const TIMEOUT_MS = 150_000;

export interface Verdict {
  readonly text: string;
  readonly ok: boolean;
}

export interface Phase {
  readonly title: string;
  run(): Promise<Verdict>;
}

interface Stage {
  readonly crowd: Loader;
  readonly mqtt: Address;
  readonly mqtts: Address;
  readonly silent: number;
  readonly devices: number;
  readonly burst: number;
}

function silentPhase({ crowd, burst, silent: count }: Stage, title: string, address: Address): Phase {
  const args: SilentArgs = { ...address, count, burst, waitMs: SILENT_MS };
  return {
    title: `${formatNumber(count)} silent ${title}`,
    async run() {
      const { opened, left, longestMs } = await crowd.ask<SilentReport>("silent", args, TIMEOUT_MS);
      const end =
        left === 0
          ? `all closed within ${formatNumber(longestMs / 1000)} s`
          : `${formatNumber(left)} left after ${SILENT_MS / 1000} s`;
      return {
        text: `${formatNumber(opened)} opened, ${end}`,
        ok: opened === count && left === 0,
      };
    },
  };
}

function devicesPhase(
  { crowd, burst, devices: count }: Stage,
  title: string,
  address: Address,
  resume = false,
): Phase {
  const args: CrowdArgs = { ...address, count, burst, resume };
  return {
    title: `${formatNumber(count)} devices, ${title}`,
    async run() {
      const { connected, resumed, retries, waitingMax, seconds } = await crowd.ask<CrowdReport>(
        "connect",
        args,
        TIMEOUT_MS,
      );
      return {
        text: `${formatNumber(connected)} in after ${formatNumber(seconds)} s, up to ${formatNumber(waitingMax)} waiting, ${formatNumber(resumed)} resumed, ${formatNumber(retries)} retries`,
        ok: connected === count && resumed === (resume ? count : 0),
      };
    },
  };
}

/** The named phases in their order. "resumed" brings "full" with it, where the devices get their sessions. */
export function phasesOf(names: readonly PhaseName[], stage: Stage): Phase[] {
  const { mqtt, mqtts } = stage;
  const phases: Record<PhaseName, Phase> = {
    silent: silentPhase(stage, "before the handshake", { host: mqtts.host, port: mqtts.port }),
    "no-connect": silentPhase(stage, "after the handshake", mqtts),
    full: devicesPhase(stage, "full handshakes", mqtts),
    resumed: devicesPhase(stage, "resumed handshakes", mqtts, true),
    plain: devicesPhase(stage, "without TLS", mqtt),
  };
  const wanted = names.includes("resumed") ? [...names, "full"] : names;
  return PHASES.filter((name) => wanted.includes(name)).map((name) => phases[name]);
}
