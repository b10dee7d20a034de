/** Runs every proxy in front of the same nodes. A proxy that cannot start fails only its own tests. */
import { join } from "node:path";
import type { TestContext } from "vitest";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { Front, type FrontOptions, NotInstalled } from "./front.ts";
import { PROXIES, PROXY_NAMES, type ProxyName } from "./proxies.ts";

/** A running proxy, or the error from its start. */
type Place = Front | Error;

export class Stage {
  /** A temporary folder for the tests, which `clear` removes. */
  readonly directory = temporaryDirectory("recipes");
  readonly #places = new Map<string, Place>();

  /** Starts the proxies. `variant` distinguishes them from those of another call. */
  async build(
    variant: string,
    nodes: FrontOptions["nodes"],
    edit = (recipe: string, _name: ProxyName): string => recipe,
    names = PROXY_NAMES,
  ): Promise<void> {
    const starting = names.map(async (name) => {
      const key = `${name}-${variant}`;
      const directory = join(this.directory, key);
      const front = Front.start(PROXIES[name], { nodes, directory, edit: (recipe) => edit(recipe, name) });
      this.#places.set(key, await front.catch((reason: Error) => reason));
    });
    await Promise.all(starting);
  }

  /** Returns the proxies that are running. */
  standing(variant: string): readonly (readonly [ProxyName, Front])[] {
    return PROXY_NAMES.flatMap((name) => {
      const front = this.#places.get(`${name}-${variant}`);
      return front instanceof Front ? [[name, front] as const] : [];
    });
  }

  /** Returns a proxy, or throws the error from its start. Skips the test if the proxy is missing and Debian has no package for it. */
  front(name: ProxyName, variant: string, context: TestContext): Front {
    const front = this.#places.get(`${name}-${variant}`);
    if (front instanceof Front) return front;
    if (front instanceof NotInstalled && !front.isInDebian) context.skip(front.message);
    throw front ?? new Error(`${name} was not started`);
  }

  async clear(): Promise<void> {
    const fronts = [...this.#places.values()].filter((place) => place instanceof Front);
    await Promise.all(fronts.map((front) => front.stop()));
    removeDirectory(this.directory);
  }
}
