/**
 * Reads mosquitto.conf and its `include_dir` into listeners, bridges and plugins, in the way that mosquitto
 * does.
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { nearestWord } from "../../../config/nearest.ts";
import { ConfLine, Section } from "./line.ts";
import { NUMBERS, SCOPES, type Scope, SWITCHES, scopeOf } from "./options.ts";
import { locate, readText, UnusableFile, unusableFileError } from "./paths.ts";

export type MosquittoVersion = "1.6" | "2.0" | "2.1";

/** The size limit for a configuration file. For comparison, mosquitto's example file is 40 KiB. */
const FILE_BYTES_MAX = 4 * 1024 * 1024;
/** Matches the options that keep clients out, or limit what they may do. */
const GUARDING =
  /^((acl|password)_file|require_certificate|(cert|crl)file|(auth_|global_)?plugin(_use)?|(listener_)?allow_anonymous|per_listener_settings|bind_\w+|mount_point|clientid_prefixes|include_dir|use_\w+)$/;
const LOADS_PLUGIN = /^(auth_plugin|plugin|global_plugin|plugin_load)$/;

export class Conf {
  /** All configuration lines except comments and blank lines, in the order in which mosquitto reads them. */
  readonly lines: ConfLine[] = [];
  readonly broker = new Section();
  /**
   * The lines of mosquitto's default listener: `port`, `bind_address`, and listener options before a file's
   * first `listener` line.
   */
  readonly defaultListener = new Section();
  readonly listeners: Section[] = [];
  readonly bridges: Section[] = [];
  /** The options of each plugin, keyed by the line that loads the plugin. */
  readonly plugins = new Map<ConfLine, Section>();
  readonly path: string;
  readonly version: MosquittoVersion;
  isPerListener = false;
  commentCount = 0;

  constructor(path: string, version: MosquittoVersion) {
    this.path = path;
    this.version = version;
  }

  locate(written: string): string {
    return locate(written, this.path);
  }
}

/**
 * The parser's current listener, bridge and plugin, to which subsequent lines belong. They are reset for each
 * file.
 */
interface Open {
  listener: Section;
  bridge?: Section;
  plugin?: Section;
}

/**
 * Parses mosquitto.conf and the files that it includes. Throws `UnusableFile` if mosquitto.conf itself cannot
 * be read. Any other error is attached to the line that caused it, for the import report.
 */
export function readConf(path: string, version: MosquittoVersion): Conf {
  const conf = new Conf(path, version);
  readFile(conf, path, true);
  return conf;
}

function readFile(conf: Conf, path: string, isMain: boolean): void {
  const open: Open = { listener: conf.defaultListener };
  for (const [at, raw] of readText(path, FILE_BYTES_MAX).split("\n").entries()) {
    const text = raw.trim();
    if (text.startsWith("#")) conf.commentCount += 1;
    if (text === "" || text.startsWith("#")) continue;
    const line = new ConfLine(path, at + 1, text);
    conf.lines.push(line);
    const scope = scopeOf(line.option);
    const problem = problemOf(line);
    if (scope === undefined) sayUnknown(line);
    else if (problem !== undefined) line.addVerdict("failed", problem);
    else if (line.option !== "include_dir") place(conf, open, line, scope);
    else if (isMain) include(conf, line);
    else line.addVerdict("unneeded", "mosquitto too ignores include_dir in an included file");
  }
}

function problemOf({ option, value, word }: ConfLine): string | undefined {
  if (value === "") return "the value is missing; add it, or remove the line";
  if (SWITCHES.has(option) && !/^(true|false|1|0)$/.test(word)) return "the value must be true or false";
  return NUMBERS.has(option) && !/^[+-]?\d/.test(word) ? "the value must be a whole number" : undefined;
}

/**
 * Records in the import report that a mosquitto.conf line has an option that mosquitto does not know. Such a
 * line is normally skipped. If it looks like a misspelling of a security option such as `acl_file`, the
 * import fails instead, because skipping it would drop that protection.
 */
function sayUnknown(line: ConfLine): void {
  const nearest = nearestWord(line.option, [...SCOPES.keys()]);
  const cause = "mosquitto 1.6, 2.0 and 2.1 have no such option";
  const guards = GUARDING.test(nearest ?? "");
  const remedy =
    nearest === undefined
      ? "look for a setting with its effect in jangada help serve"
      : `correct it if it means ${nearest}, or remove it`;
  line.addVerdict(guards ? "failed" : "dropped", `${cause}; ${remedy}`);
}

function added(sections: Section[]): Section {
  const section = new Section();
  sections.push(section);
  return section;
}

function place(conf: Conf, open: Open, line: ConfLine, scope: Scope): void {
  const { option } = line;
  if (option === "per_listener_settings") conf.isPerListener = line.isTrue;
  if (option === "listener") open.listener = added(conf.listeners);
  if (option === "connection") open.bridge = added(conf.bridges);
  if (LOADS_PLUGIN.test(option)) {
    open.plugin = new Section();
    conf.plugins.set(line, open.plugin);
  }
  const isOfDefault = option === "port" || option === "bind_address";
  if (isOfDefault && conf.version === "2.1") open.listener = conf.defaultListener;
  const section = {
    broker: conf.broker,
    listener: isOfDefault ? conf.defaultListener : open.listener,
    security: conf.isPerListener ? open.listener : conf.broker,
    bridge: open.bridge,
    plugin: open.plugin,
  }[scope];
  const opener = scope === "bridge" ? "connection" : "plugin";
  if (section !== undefined) section.lines.push(line);
  else
    line.addVerdict(
      "failed",
      `no ${opener} line comes before it in this file; move it below one, or remove it`,
    );
}

/**
 * Compares file names in mosquitto's include order. The first differing byte decides, alphabetically and with
 * upper case first: A.conf, a.conf, B.conf.
 */
function inMosquittosOrder(one: string, other: string): number {
  const left = Buffer.from(one);
  const right = Buffer.from(other);
  const upper = (byte: number): number => (byte >= 0x61 && byte <= 0x7a ? byte - 0x20 : byte);
  const at = left.findIndex((byte, place) => byte !== right[place]);
  if (at === -1) return left.length - right.length;
  const a = left[at] ?? 0;
  const b = right[at] ?? 0;
  return upper(a) - upper(b) || a - b;
}

function include(conf: Conf, line: ConfLine): void {
  const folder = conf.locate(line.value);
  try {
    const names = readdirSync(folder).filter((name) => /.\.conf$/.test(name));
    for (const name of names.sort(inMosquittosOrder)) readFile(conf, join(folder, name), false);
    if (names.length === 0) line.addVerdict("unneeded", `${folder} has no file whose name ends in .conf`);
    else line.addVerdict("carried", `read from ${folder}: ${names.join(", ")}`);
  } catch (error) {
    line.addVerdict(
      "failed",
      (error instanceof UnusableFile ? error : unusableFileError(folder, error)).message,
    );
  }
}
