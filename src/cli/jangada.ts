#!/usr/bin/env node
/** The entry point of the `jangada` executable. */
import { endOnBrokenOutput, endWith } from "./base/output.js";
import { restartSized } from "./base/restart-sized.js";

// Ignore SIGUSR1. By default it starts Node's debugger, through which any local user could run code in this
// process.
process.on("SIGUSR1", () => undefined);
// Apply the Node.js options for `serve`, which is also the default command, and for `doctor`, which reports
// the heap size that a node would get.
if (/^(?:serve$|doctor$|--(?!help$|version$))/.test(process.argv[2] ?? "serve")) restartSized();
endOnBrokenOutput();
const { runProgram } = await import("./program.js");
await endWith(await runProgram(process.argv.slice(2)));
