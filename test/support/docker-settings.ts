/** Reads the settings that a node gets from the image and the Compose files, for tests without a container engine. */

import { readText } from "../tidy/source.ts";
import { parse } from "./yaml.ts";

type Variables = Record<string, string>;

/** Returns the `JANGADA_` variables that the Dockerfile sets. */
export function imageVariables(): Variables {
  const found = [...readText("Dockerfile").matchAll(/(JANGADA_\w+)=(\S+)/g)];
  return Object.fromEntries(found.map(([, name, value]) => [name, value]));
}

/** Returns a service's variables, with those of the image. `shell` has the variables that Compose is started with. */
export function composeVariables(file: string, service: string, shell: Variables = {}): Variables {
  const text = readText(file).replace(/\$\{(\w+):-([^}]*)\}/g, (_, name, usual) => shell[name] ?? usual);
  return { ...imageVariables(), ...parse(text).services[service].environment };
}
