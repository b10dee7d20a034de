/** npm's `prepare`: builds after `npm ci`, before `npm pack`, and in the temporary clone of an install from a git address. */
import { execSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "./files.ts";

// In a global install from git, npm links its temporary clone into place, deletes the clone, and reports success.
const {
  _PACOTE_NO_PREPARE_: gitAddress,
  npm_config_global: global,
  npm_config_install_links: copies,
} = process.env;
if (gitAddress && global === "true" && copies !== "true") {
  process.stderr.write(
    "a global install from a git address needs one more flag: npm install -g --install-links ADDRESS\n",
  );
  process.exit(1);
}

// npm hides this script's output when it installs from git, so the note goes straight to the terminal.
if (gitAddress && !["silent", "error"].includes(process.env["npm_config_loglevel"] ?? "")) {
  try {
    writeFileSync("/dev/tty", "\rBuilding Jangada from its sources, which can take a few minutes.\n", {
      flag: "r+",
    });
  } catch {
    // There is no terminal.
  }
}

// `npm pack` and global installs do not fetch the build tools. The flags undo the settings that the outer npm hands down.
if (!existsSync(join(ROOT, "node_modules", "typescript"))) {
  execSync(
    "npm ci --ignore-scripts --include=dev --include=optional --no-global --location=project --no-dry-run --prefix .",
    {
      cwd: ROOT,
      stdio: ["ignore", 2, 2],
    },
  );
}
await import("./main.ts");
