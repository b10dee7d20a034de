/** A test environment on loopback that starts each node through a wrapper command, to change its clock, its disk or its limits. */
import { Child } from "../../lib/children.ts";
import { findProgram } from "../../lib/paths.ts";
import { LoopbackTestbed, type Place } from "../../lib/testbed.ts";

/** Returns the changes to a node's `Place`, which has its addresses, files and launch command. */
export type Equipment = (id: number, place: Place) => Promise<Partial<Place>>;

export class ToolTestbed extends LoopbackTestbed {
  readonly #equip: Equipment;
  readonly #putAway: () => Promise<void>;

  /** `putAway` undoes `equip`. It runs in `close`, after the nodes have exited. */
  constructor(directory: string, equip: Equipment, putAway = async (): Promise<void> => undefined) {
    super(directory);
    this.#equip = equip;
    this.#putAway = putAway;
  }

  override async place(id: number): Promise<Place> {
    const place = await super.place(id);
    return { ...place, ...(await this.#equip(id, place)) };
  }

  override async close(): Promise<void> {
    await this.#putAway();
  }
}

/** A launcher that sets environment variables. */
export function withVariables(variables: Readonly<Record<string, string>>): readonly string[] {
  return [
    findProgram("env") ?? "env",
    ...Object.entries(variables).map(([name, value]) => `${name}=${value}`),
  ];
}

/** A launcher that first runs a shell command, for example to set a limit or to join a cgroup. */
export function afterShell(line: string): readonly string[] {
  return [findProgram("bash") ?? "bash", "-c", `${line} && exec "$0" "$@"`];
}

/** Runs JavaScript under a launcher, to show that the launcher has its effect. */
export function startScript(launcher: readonly string[], script: string, ...args: string[]): Promise<Child> {
  const [program = "", ...rest] = [...launcher, process.execPath, "-e", script, ...args];
  return Child.start(program, rest);
}
