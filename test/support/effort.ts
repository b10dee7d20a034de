/** Chooses how many seeds or inputs a test tries: `quick` by default, and `thorough` when THOROUGH=1 is set. */
export function sample<Size>(quick: Size, thorough: Size): Size {
  return process.env["THOROUGH"] ? thorough : quick;
}
