/** Reads and writes the YAML of other programs, such as Compose files and Kubernetes manifests. */
import yaml from "js-yaml";

/** YAML 1.2 with merge keys. Compose's tags, such as `!override`, are ignored. */
const schema = yaml.CORE_SCHEMA.extend({
  implicit: [new yaml.Type("tag:yaml.org,2002:merge", { kind: "scalar", resolve: (text) => text === "<<" })],
  explicit: (["scalar", "sequence", "mapping"] as const).map(
    (kind) => new yaml.Type("!", { kind, multi: true }),
  ),
});

// biome-ignore lint/suspicious/noExplicitAny: The tests check the shape of what they read.
type Parsed = any;

export const parse = (text: string): Parsed => yaml.load(text, { schema });
export const parseAll = (text: string): Parsed[] => yaml.loadAll(text, null, { schema });
export const stringify = (value: unknown): string => yaml.dump(value, { noRefs: true });
