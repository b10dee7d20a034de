/** The names under which releases are published. They belong to the project's owner, so none has a default. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../files.ts";

export const NAMES_FILE = "packaging/names.json";

const NPM_NAME = /^(@[a-z\d][\w.-]*\/)?[a-z\d][a-z\d._-]*$/;
/** The host is required, because container tools would otherwise assume Docker Hub. */
const REGISTRY_PATH = /^(localhost|[a-z\d-]+(\.[a-z\d-]+)+)(:\d+)?(\/[a-z\d]+([._-]+[a-z\d]+)*)+$/;

export const NAME_RULES = {
  repository: { pattern: /^[\w-]+\/[\w.-]+$/, is: "the GitHub repository, as OWNER/NAME" },
  server: { pattern: NPM_NAME, is: "the npm package of the server, in lower case" },
  client: { pattern: NPM_NAME, is: "the npm package of the client, in lower case" },
  image: { pattern: REGISTRY_PATH, is: "the image, as HOST/PATH in lower case, without a tag" },
  charts: {
    pattern: REGISTRY_PATH,
    is: "the OCI location of the chart, as HOST/PATH in lower case, without /jangada",
  },
  site: {
    pattern: /^https:\/\/[\w.-]+(\/[\w.-]+)*\/$/,
    is: "the URL of the manual, from https:// to a final slash",
  },
};

export type Names = Record<keyof typeof NAME_RULES, string>;

/** Returns the names, or throws an error that lists those which are missing or malformed. */
export function checkedNames(given: Record<string, unknown>): Names {
  const wrong = Object.entries(NAME_RULES).flatMap(([key, { pattern, is }]) => {
    const value = given[key];
    return typeof value === "string" && pattern.test(value) ? [] : `${key} must be ${is}`;
  });
  if (wrong.length > 0) throw new Error(wrong.join("\n"));
  const names = Object.fromEntries(Object.keys(NAME_RULES).map((key) => [key, given[key]])) as Names;
  if (names.server === names.client) throw new Error("server and client must be two npm packages");
  if (names.image.split("/")[0] !== names.charts.split("/")[0])
    throw new Error("image and charts must be in one registry, because the workflow logs in to only one");
  if (names.image === chartOf(names))
    throw new Error("the chart would replace the image: give charts another path");
  return names;
}

/** Returns the names, or `null` if the owner has not set them. */
export function readNames(): Names | null {
  const file = join(ROOT, NAMES_FILE);
  return existsSync(file) ? checkedNames(JSON.parse(readFileSync(file, "utf8"))) : null;
}

/** Returns the chart's repository. Helm appends the chart's name to the location that it pushes to. */
export function chartOf({ charts }: Names): string {
  return `${charts}/jangada`;
}

export function repositoryUrl({ repository }: Names): string {
  return `https://github.com/${repository}`;
}
