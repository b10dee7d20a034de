/** Runs each node of a cluster under a kernel memory limit of its own. */
import type { Options } from "../../lib/options.ts";
import { LoopbackTestbed, type Place } from "../../lib/testbed.ts";
import { MemoryGroups } from "../harness/memory-groups.ts";

export class LimitedTestbed extends LoopbackTestbed {
  readonly groups = new MemoryGroups();
  readonly limitMib: number;
  readonly #program: string | undefined;

  constructor(directory: string, given: Options) {
    super(directory, ["--retention-bytes", "100GiB"]);
    this.limitMib = given.number("memory", 256);
    this.#program = given.oldProgram();
  }

  override async place(id: number): Promise<Place> {
    const launcher = this.groups.add(this.limitMib);
    return { ...(await super.place(id)), launcher, ...(this.#program && { program: this.#program }) };
  }
}
