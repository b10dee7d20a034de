/** The files and passwords that the access commands read. */
import { yamlText } from "../../config/encoding.js";
import { ConfigError } from "../../errors.js";
import { limits } from "../../limits.js";
import { askHidden } from "../base/hidden-input.js";
import { inputOf, readAll } from "../base/input.js";

/** `-` is standard input. Throws `ClientFailure`. */
export function fileBytes(path: string): Promise<Uint8Array> {
  return readAll(inputOf(path === "-" ? undefined : path).bytes, limits.accessDocumentBytesMax);
}

/** From UTF-8 or UTF-16, with LF line ends. Other bytes become U+FFFD. */
export async function fileText(path: string): Promise<string> {
  return yamlText(await fileBytes(path));
}

/** Asked for twice on a terminal, else the one line of standard input. Throws `ConfigError`. */
export async function chosenPassword(user: string): Promise<string> {
  const answers = process.stdin.isTTY
    ? await askHidden([`New password of ${user}`, "Again"])
    : (await fileText("-")).replace(/\n+$/, "").split("\n");
  const [password = "", ...again] = answers ?? [];
  if (again.some((one) => one !== password))
    throw new ConfigError(
      process.stdin.isTTY
        ? "the passwords differ; nothing was changed"
        : "flag --ask: the input has several lines, and a password is one",
    );
  if (password === "")
    throw new ConfigError(
      "flag --ask: the password is empty; type it on a terminal (docker exec -it, ssh -t), or pipe it in",
    );
  if (password.includes("\ufffd"))
    throw new ConfigError("flag --ask: the password is not UTF-8; set the terminal or the file to UTF-8");
  return password;
}
