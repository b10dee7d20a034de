/** Finds the npm packages whose code is shipped inside the program and its pages. */
import { resolve } from "node:path";
import type { Metafile } from "esbuild";
import { ROOT } from "./files.ts";

const PACKAGE_DIRECTORY = /^.*node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/;

/** Returns the files of which some code is in a bundle. esbuild must have run in the checkout's root. */
export function bundledFiles({ outputs }: Metafile): string[] {
  return Object.values(outputs).flatMap(({ inputs }) =>
    Object.entries(inputs).flatMap(([file, { bytesInOutput }]) =>
      bytesInOutput > 0 ? resolve(ROOT, file) : [],
    ),
  );
}

/** Returns the directories of the packages that the shipped `files` come from. */
export function bundledPackages(files: readonly string[]): string[] {
  return [...new Set(files.flatMap((file) => PACKAGE_DIRECTORY.exec(file)?.[0] ?? []))];
}
