#!/usr/bin/env node
// Holds a cluster lock around part of a program for Node.js 26. The argument is the number of steps to work.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * Calls work under the lock. Throws if the lock is not granted, or is not valid at the end.
 * @param {string} name
 * @param {(lock: {token: bigint, slot: number, check: () => Promise<void>}) => Promise<void>} work
 * @param {string[]} flags those of gulm_tool run
 */
async function withLock(name, work, flags = []) {
  const tool = spawn("gulm_tool", ["run", "--coprocess", "--lock", name, ...flags], { stdio: ["pipe", "pipe", "inherit"] });
  await once(tool, "spawn");
  const exited = once(tool, "exit");
  const answers = createInterface({ input: tool.stdout })[Symbol.asyncIterator]();
  tool.stdin.on("error", () => {}); // check reports that gulm_tool has exited

  async function check() {
    tool.stdin.write("check\n");
    const { value } = await Promise.race([answers.next(), sleep(5000, { value: "no answer" }, { ref: false })]);
    if (value !== "valid") throw new Error(`lock ${name}: ${value ?? "gulm_tool has exited"}`);
  }

  try {
    const granted = (await answers.next()).value?.split(" ");
    if (granted) await work({ token: BigInt(granted[1]), slot: Number(granted[2]), check });
  } finally {
    tool.stdin.end("release\n");
    await exited;
  }
  if (tool.exitCode !== 0) throw new Error(`lock ${name}: gulm_tool has exited with ${tool.exitCode ?? tool.signalCode}`);
}

await withLock("report", async (lock) => {
  for (let step = 1; step <= Number(process.argv[2] ?? 3); step++) {
    await lock.check();
    console.log(`step ${step} with token ${lock.token}`);
    await sleep(200);
  }
});
