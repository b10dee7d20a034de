#!/usr/bin/env node
/** The entry point. */
import { endOnBrokenOutput, endWith } from "./base/output.js";
import { runProgram } from "./program.js";

endOnBrokenOutput();
await endWith(await runProgram(process.argv.slice(2)));
