#!/usr/bin/env node
/** The entry point. */
import { endOnBrokenOutput, endWith } from "./base/output.js";
import { restartSized } from "./base/restart-sized.js";

// Without a listener Node opens its debugger, through which every user of this machine could run code in this process.
process.on("SIGUSR1", () => undefined);
// The doctor reports the heap that a node would get. Flags without a command start a node.
if (/^(?:serve$|doctor$|--(?!help$|version$))/.test(process.argv[2] ?? "serve")) restartSized();
endOnBrokenOutput();
const { runProgram } = await import("./program.js");
await endWith(await runProgram(process.argv.slice(2)));
