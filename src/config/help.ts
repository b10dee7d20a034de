/** The table of settings in words, for `jangada serve --help`. Pure. */
import type { SettingKey } from "./serve-config.js";
import { CONFIG_FILE, SETTINGS, settingKeys, variableOf } from "./settings.js";

interface Row {
  /** `--mqtt-port PORT` */
  readonly flag: string;
  readonly variable: string;
  readonly fileKey: string;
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
    fileKey: name,
    defaultText: kind.format(defaultValue),
    expected: kind.expected,
    help,
  };
}

const configRow: Row = {
  flag: `--${CONFIG_FILE.name} ${CONFIG_FILE.placeholder}`,
  variable: variableOf(CONFIG_FILE.name),
  fileKey: "",
  defaultText: "none",
  expected: "a path",
  help: CONFIG_FILE.help,
};

export function settingRows(): Row[] {
  return [configRow, ...settingKeys().map(rowOf)];
}

const FLAG_COLUMN = 34;

/** The flags of `jangada serve`, two lines each where the flag is long. */
export function settingsHelp(): string {
  return settingRows()
    .map(({ flag, help, defaultText }) => {
      const head = `  ${flag}`;
      const gap =
        head.length < FLAG_COLUMN ? head.padEnd(FLAG_COLUMN) : `${head}\n${" ".repeat(FLAG_COLUMN)}`;
      return `${gap}${help} (${defaultText})`;
    })
    .join("\n");
}
