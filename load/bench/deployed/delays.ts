/** Compiles delay.c, and uses it to add network and disk latency to servers. */
import { mkdirSync, mkdtempSync, rmdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { type Child, hookExit } from "../../lib/children.ts";
import { runCommand } from "../../lib/commands.ts";
import { findProgram, repositoryRoot } from "../../lib/paths.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../lib/support.ts";
import { freePorts, type Group } from "../contestants.ts";
import { at, NODES, type Site } from "../stores/store.ts";

export interface Delays {
  readonly roundTripMs: number;
  readonly syncMs: number;
}

/** The delays in milliseconds, as measured by a test process (the probe) that alternates between fsync and O_DSYNC writes. */
export type Probed = Record<"roundTrips" | "syncs", number[]>;

/** Data is kept on tmpfs, where a sync is free. A real disk would add latency that differs between servers. */
const MEMORY = "/dev/shm";
const START_MS = 20_000;

const microseconds = (ms: number): string => String(Math.round(ms * 1000));

export class Delayer {
  readonly #program: string;
  readonly #delays: Delays;
  readonly #launcher: readonly string[];
  readonly #data = mkdtempSync(join(MEMORY, "jangada-deployed-"));
  readonly #helpers = new WeakSet<Child>();
  readonly close = (): void => {
    process.removeListener("exit", this.close);
    removeDirectory(this.#data);
  };

  private constructor(program: string, delays: Delays) {
    this.#program = program;
    this.#delays = delays;
    this.#launcher = [program, "disk", microseconds(delays.syncMs)];
    hookExit();
    process.once("exit", this.close);
  }

  /** Rejects with the reason why this machine cannot provide the delays. */
  static async build(delays: Delays): Promise<Delayer> {
    if (process.platform !== "linux") throw new Error("the delays need Linux");
    if (findProgram("cc") === null) throw new Error("the delays need a C23 compiler: put cc on the PATH");
    const program = join(temporaryDirectory("delay"), "delay");
    await runCommand(
      "cc",
      "-std=gnu2x",
      "-O2",
      "-pthread",
      "-o",
      program,
      join(repositoryRoot(), "load/bench/deployed/delay.c"),
    );
    await runCommand(program, "disk", "0", "true");
    return new Delayer(program, delays);
  }

  /** Sets up the delays for a group, and removes the previous group's data. Only one group can run at a time. */
  site(group: Group): Site {
    for (let node = 0; node < NODES; node++) {
      const [place, data] = [group.directory(node), join(this.#data, String(node))];
      removeDirectory(data);
      mkdirSync(data);
      rmdirSync(place);
      symlinkSync(data, place);
    }
    return { launcher: this.#launcher, link: (ports) => this.#link(group, ports) };
  }

  /** Returns the pids of the group's servers, without the delay and probe processes. */
  serversOf(group: Group): readonly number[] {
    return group.children.filter((child) => !this.#helpers.has(child)).map(({ pid }) => pid);
  }

  /** Starts a probe with the same delays as a node. The returned lists grow until the group stops. */
  async probe(group: Group): Promise<Probed> {
    const port = await freePort();
    const route = `${at(await this.#link(group, [port]), 0)}:${port}`;
    const probe = await this.#start(group, [
      ...this.#launcher.slice(1),
      this.#program,
      "probe",
      route,
      join(this.#data, "probe"),
    ]);
    const probed: Probed = { roundTrips: [], syncs: [] };
    probe.onLine((line) => {
      const [roundTrip = Number.NaN, ...syncs] = line.split(" ").map((word) => Number(word) / 1000);
      probed.roundTrips.push(roundTrip);
      probed.syncs.push(...syncs);
    });
    return probed;
  }

  async #link(group: Group, ports: readonly number[]): Promise<readonly number[]> {
    const dialled = await freePorts(ports.length);
    const routes = dialled.map((port, index) => `${port}:${ports[index]}`);
    await this.#start(group, ["links", microseconds(this.#delays.roundTripMs), ...routes]);
    return dialled;
  }

  async #start(group: Group, args: readonly string[]): Promise<Child> {
    const child = await group.spawn(this.#program, args);
    this.#helpers.add(child);
    await child.waitForLine((line) => /^(ready|[\d ]+)$/.exec(line)?.[0], START_MS, "it was ready");
    return child;
  }
}
