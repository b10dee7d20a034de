/** A testbed on loopback with a cluster secret, in which each node can be switched to another build. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Account } from "./accounts.ts";
import { LoopbackTestbed, type Place } from "./testbed.ts";

export class BuildTestbed extends LoopbackTestbed {
  /** The user that requests to the nodes log in as. */
  login: Account | undefined;
  readonly #given = new Map<number, { readonly program: string; readonly flags: readonly string[] }>();
  readonly #first: string;

  /** Every node runs the program `first` until it is given another. */
  constructor(directory: string, first: string) {
    const secretFile = join(directory, "cluster-secret");
    writeFileSync(secretFile, "a secret of the upgrade tests", { mode: 0o600 });
    super(directory, ["--cluster-secret-file", secretFile]);
    this.#first = first;
  }

  override async place(id: number): Promise<Place> {
    const place = await super.place(id);
    const given = () => this.#given.get(id) ?? { program: this.#first, flags: [] };
    const http = () => ({ ...place.http, login: this.login });
    return {
      ...place,
      get http() {
        return http();
      },
      get program() {
        return given().program;
      },
      get flags() {
        return [...place.flags, ...given().flags];
      },
    };
  }

  /** Sets the program and the additional flags of a node's next start. */
  give(id: number, program: string, flags: readonly string[] = []): void {
    this.#given.set(id, { program, flags });
  }
}
