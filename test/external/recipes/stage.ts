/** Every proxy in front of the same nodes. One that cannot be had costs its own tests alone. */
import { join } from "node:path";
import type { TestContext } from "vitest";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.js";
import { Front, type FrontOptions, NotInstalled } from "./front.js";
import { PROXIES, PROXY_NAMES, type ProxyName } from "./proxies.js";

/** A proxy, or why it is not there. */
type Place = Front | Error;

export class Stage {
  /** For whatever a test needs; removed at the end. */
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

  /** The proxies that are there. */
  standing(variant: string): readonly (readonly [ProxyName, Front])[] {
    return PROXY_NAMES.flatMap((name) => {
      const front = this.#places.get(`${name}-${variant}`);
      return front instanceof Front ? [[name, front] as const] : [];
    });
  }

  /** Throws why it is not there; skips the test of one that Debian does not have. */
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
