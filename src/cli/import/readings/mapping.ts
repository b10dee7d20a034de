/** Decides in which topic and field each value of a file is stored, as the flags of the import say. */
import { quoted } from "../../../../common/format.ts";
import { ConfigError } from "../../../base/errors.ts";
import { parseField } from "../../../base/fields/syntax.ts";
import { isNoValue } from "../../../base/readings/no-value.ts";
import { isTopicName } from "../../../base/topic-names/topic-name.ts";
import type { NeedFlag } from "./needed-flags.ts";
import type { ReadingOptions } from "./options.ts";
import type { Entry } from "./sorter.ts";
import type { SourceRow, SourceValue } from "./source.ts";

/** The maximum number of series in one file. A series is one field of one sensor. */
export const SERIES_MAX = 100_000;
const NAMES_LISTED_MAX = 50;
const PLACEHOLDER = /\{([^{}]+)\}/g;

type Labels = SourceRow["labels"];

export interface TargetField {
  /** The keys that lead to the value in the payload. The list is empty for a plain value. */
  readonly path: readonly string[];
  /** The field's name in the file. */
  readonly source: string;
  /** The labels of the sensor whose values the field holds. */
  readonly labels: Labels;
  /**
   * Fields with the same group share a payload. A topic has several groups only if its fields do not fit into
   * one, as when it has both plain values and objects.
   */
  readonly group: number;
}

export interface TargetTopic {
  readonly index: number;
  readonly name: string;
  readonly fields: TargetField[];
}

interface Target {
  readonly topic: number;
  readonly field: number;
  /** Whether another series has this place. Its values are left out, or they would be reported as duplicates too. */
  readonly isMixed: boolean;
}

/** The `--where` flags. Several `=` conditions on the same name are alternatives. */
export class RowFilter {
  readonly names: readonly string[];
  readonly #conditions = new Map<string, { readonly only: string[]; readonly except: string[] }>();

  constructor(texts: readonly string[] = []) {
    for (const text of texts) {
      const [, name, sign, value = ""] = /^(.*?[^\s!<>=])\s*(!=|==?)\s*(.*)$/.exec(text.trim()) ?? [];
      if (name === undefined) throw new ConfigError("flag --where: must be NAME=VALUE or NAME!=VALUE");
      const condition = this.#conditions.getOrInsert(name, { only: [], except: [] });
      condition[sign === "!=" ? "except" : "only"].push(value.replace(/^(["'])(.*)\1$/, "$2"));
    }
    this.names = [...this.#conditions.keys()];
  }

  accepts(valueNamed: (name: string) => string | undefined): boolean {
    for (const [name, { only, except }] of this.#conditions) {
      const value = valueNamed(name) ?? "";
      if (except.includes(value) || (only.length > 0 && !only.includes(value))) return false;
    }
    return true;
  }
}

/** Returns the names that `--topic` and `--rename` have in braces. */
export function placeholdersOf({ topic = "", rename = [] }: ReadingOptions): string[] {
  const templates = [topic, ...rename.flatMap((text) => parseRename(text)[1])];
  return templates.flatMap((text) => [...text.matchAll(PLACEHOLDER)].map(([, name = ""]) => name));
}

export class Mapping {
  readonly topics: TargetTopic[] = [];
  readonly #given: ReadingOptions;
  readonly #need: NeedFlag;
  readonly #template: string;
  readonly #filter: RowFilter;
  readonly #renames: ReadonlyMap<string, readonly string[]>;
  readonly #factors: ReadonlyMap<string, number>;
  readonly #ignored: ReadonlySet<string>;
  readonly #topicsByName = new Map<string, TargetTopic>();
  /** The target of each series, keyed by its labels and its field's name. */
  readonly #targets = new Map<string, Target>();
  readonly #seenNames = new Set<string>();

  constructor(given: ReadingOptions, need: NeedFlag) {
    if (given.topic === undefined) need("topic", "the import needs --topic TOPIC");
    this.#need = need;
    this.#template = given.topic ?? "TOPIC";
    if (!isTopicName(this.#template.replace(PLACEHOLDER, "x")))
      throw new ConfigError("flag --topic: must be a topic name, without +, # or a leading $");
    this.#given = given;
    this.#filter = new RowFilter(given.where);
    this.#renames = new Map(given.rename?.map(parseRename));
    this.#factors = new Map(given.scale?.map(parseScale));
    const placeholders = placeholdersOf(given);
    this.#ignored = new Set(given.ignore?.filter((name) => !placeholders.includes(name)));
  }

  /** Returns the values to store for a row, or the reason why the row is bad. `line` is its number in all files. */
  entriesOf(row: SourceRow, line: number): Entry[] | string {
    const { timeMs, labels, fields } = row;
    let sensor = "";
    for (const [name, value] of labels) {
      this.#see(name);
      if (!this.#ignored.has(name)) sensor += `${name}\0${value}\0`;
    }
    const isAccepted = this.#filter.accepts((name) => labels.get(name) ?? fields.get(name)?.toString());
    const entries: Entry[] = [];
    for (const [name, value] of fields) {
      this.#see(name);
      if (!isAccepted || this.#ignored.has(name) || this.#given.field?.includes(name) === false) continue;
      const target = this.#targets.get(sensor + name) ?? this.#addSeries(sensor + name, name, row);
      if (typeof target === "string" && isNoValue(value)) continue;
      if (typeof target === "string") return target;
      const stored = scaled(value, this.#factors.get(name));
      if (stored === undefined) return `--scale cannot multiply ${JSON.stringify(value)} in ${quoted(name)}`;
      if (!target.isMixed) entries.push([target.topic, timeMs, line, target.field, stored]);
    }
    return entries;
  }

  /** Reports each flag that names something that no row had, which is probably a typing error. */
  checkNames(): void {
    const flags = {
      field: this.#given.field,
      rename: [...this.#renames.keys()],
      scale: [...this.#factors.keys()],
      where: this.#filter.names,
    };
    for (const [flag, names] of Object.entries(flags)) {
      const unknown = names?.find((name) => !this.#seenNames.has(name));
      if (unknown === undefined || this.#seenNames.size === 0) continue;
      this.#need(
        flag,
        `flag --${flag}: no row has a value for ${quoted(unknown)}; the rows have ${listed(this.#seenNames)}`,
      );
    }
  }

  #see(name: string): void {
    if (this.#seenNames.size < SERIES_MAX) this.#seenNames.add(name);
  }

  #addSeries(key: string, source: string, { labels, line, paths }: SourceRow): Target | string {
    if (this.#targets.size === SERIES_MAX) throw tooManySeries();
    let missing: string | undefined;
    const fill = (template: string): string =>
      template.replace(PLACEHOLDER, (_, label: string) => {
        const value = labels.get(label) ?? (label === "field" ? source : "");
        if (value === "") missing = label;
        return value;
      });
    const name = fill(this.#template);
    const path = this.#renames.get(source)?.map(fill) ?? paths?.get(source) ?? [source];
    if (missing !== undefined) return `the row has no value for {${missing}}`;
    if (!isTopicName(name))
      return `${quoted(name)} is not a topic name; it cannot have +, #, control characters or a leading $`;

    const topic = this.#topicsByName.get(name) ?? { index: this.topics.length, name, fields: [] };
    this.topics[topic.index] = topic;
    this.#topicsByName.set(name, topic);
    const overlapping = topic.fields.filter((other) => overlaps(other.path, path));
    const group = overlapping.reduce((next, other) => Math.max(next, other.group + 1), 0);
    const field = { path, source, labels: new Map(labels), group };
    // Different fields may overlap if the file has them so, but not as a result of `--rename`.
    const earlier = overlapping.find(
      (other) => other.source === source || this.#renames.has(source) || this.#renames.has(other.source),
    );
    if (earlier === undefined) topic.fields.push(field);
    const isMixed = earlier !== undefined && this.#reportMixing(earlier, field, line);
    const target = { topic: topic.index, field: topic.fields.indexOf(earlier ?? field), isMixed };
    this.#targets.set(key, target);
    return target;
  }

  /** Reports two different series that would be stored in the same place. Returns false if they are the same. */
  #reportMixing(earlier: TargetField, later: TargetField, line: number): boolean {
    let isMixed = earlier.source !== later.source;
    if (isMixed)
      this.#need(
        "rename targets",
        `flag --rename: ${quoted(earlier.source)} and ${quoted(later.source)} would overwrite each other in the payload; choose one with --field, or put {field} in --topic`,
      );
    for (const label of [...earlier.labels.keys(), ...later.labels.keys()]) {
      const one = earlier.labels.get(label) ?? "";
      const other = later.labels.get(label) ?? "";
      if (one === other || this.#ignored.has(label)) continue;
      isMixed = true;
      this.#need(
        `ignore ${label}`,
        `line ${line}: ${label} is ${quoted(other)} here and ${quoted(one)} earlier, so two sensors may be mixed in one series. ` +
          `Separate them with --topic ${quoted(`${this.#template}/{${label}}`)}, choose one with --where ${quoted(`${label}=${one}`)}, ` +
          `or pass --ignore ${quoted(label)} if they are the same sensor`,
      );
    }
    return isMixed;
  }
}

export function tooManySeries(): ConfigError {
  return new ConfigError(`the file has more than ${SERIES_MAX} series; select some with --where or --field`);
}

/** Lists names for an error message, quoted so that they can be pasted into a command. */
export function listed(names: Iterable<string>): string {
  return [...names].slice(0, NAMES_LISTED_MAX).map(quoted).join(", ");
}

/** Returns whether one path equals or contains the other. */
function overlaps(one: readonly string[], other: readonly string[]): boolean {
  return one.every((key, at) => at >= other.length || key === other[at]);
}

function parseRename(text: string): [name: string, path: readonly string[]] {
  // Split at the last equals sign outside brackets, because column names from Grafana contain such signs.
  const [, name, field = ""] = /^(.+)=((?:[^=[\]]|\[[^\]]*\])+)$/.exec(text) ?? [];
  if (name === undefined)
    throw new ConfigError("flag --rename: must be NAME=FIELD, such as kWh=ENERGY.Total");
  const invalid = (cause: string): Error => new ConfigError(`flag --rename: the field ${field} ${cause}`);
  const path = parseField(field.trim(), invalid);
  if (!path.every((step) => typeof step === "string"))
    throw invalid("selects from a list by a condition; use names and indexes only");
  return [name.trim(), path];
}

function parseScale(text: string): [name: string, factor: number] {
  const [, name, written] = /^(.+)=([^=]+)$/.exec(text) ?? [];
  const factor = Number(written);
  if (name === undefined || !Number.isFinite(factor) || factor === 0)
    throw new ConfigError("flag --scale: must be NAME=FACTOR, such as Energy=0.001 to convert Wh to kWh");
  return [name.trim(), factor];
}

/** Multiplies a value by `factor`, if there is one. Returns `undefined` if the result is not a finite number. */
function scaled(value: SourceValue, factor: number | undefined): SourceValue | undefined {
  if (factor === undefined || isNoValue(value)) return value;
  if (typeof value !== "number") return undefined;
  // Round to 15 digits, or 9 times 0.001 would be 0.009000000000000001.
  const product = Number((value * factor).toPrecision(15));
  return Number.isFinite(product) ? product : undefined;
}

/** Formats the keys that lead to a value as `jangada series --field` takes them. */
export function pathText(path: readonly string[]): string {
  const steps = path.map((key) =>
    /[.[\]"]|^$|^\(value\)$/.test(key) ? `[${JSON.stringify(key)}]` : `.${key}`,
  );
  return steps.join("").replace(/^\./, "") || "(value)";
}
