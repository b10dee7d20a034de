/** Formats the table of settings for `jangada serve --help`. */
import { inColumns } from "./columns.ts";
import type { SettingKey } from "./serve-config.ts";
import { CONFIG_FILE, SETTING_SECTIONS, SETTINGS, variableOf } from "./settings.ts";

interface Row {
  /** The flag with its value placeholder, such as `--mqtt-port PORT`. */
  readonly flag: string;
  readonly variable: string;
  readonly defaultText: string;
  readonly expected: string;
  readonly help: string;
}

function rowOf<Key extends SettingKey>(key: Key): Row {
  const { name, kind, defaultValue, help } = SETTINGS[key];
  const isTurnedOff = defaultValue === true && key !== "singleNode";
  const flag =
    kind.placeholder === "" ? `--${isTurnedOff ? "[no-]" : ""}${name}` : `--${name} ${kind.placeholder}`;
  return {
    flag,
    variable: variableOf(name),
    defaultText: kind.format(defaultValue),
    expected: kind.expected,
    help,
  };
}

const configRow: Row = {
  flag: `--${CONFIG_FILE.name} ${CONFIG_FILE.placeholder}`,
  variable: variableOf(CONFIG_FILE.name),
  defaultText: "none",
  expected: "a path",
  help: CONFIG_FILE.help,
};

/**
 * Returns the sections of the settings help, each with a title and one row per setting. `--config` is the
 * first row.
 */
export function settingSections(): { readonly title: string; readonly rows: readonly Row[] }[] {
  return Object.entries(SETTING_SECTIONS).map(([title, settings], at) => {
    const rows = (Object.keys(settings) as SettingKey[]).map(rowOf);
    return { title, rows: at === 0 ? [configRow, ...rows] : rows };
  });
}

const FLAG_COLUMN = 33;

/** Returns the help text for the flags of `jangada serve`. */
export function settingsHelp(): string {
  const lineOf = ({ flag, help, defaultText }: Row): string =>
    inColumns(flag, defaultText === "none" ? help : `${help} (default: ${defaultText})`, FLAG_COLUMN);
  return settingSections()
    .map(({ title, rows }) => [`${title}:`, ...rows.map(lineOf)].join("\n"))
    .join("\n\n");
}
