#!/usr/bin/env node
// Holds a cluster lock around part of a program for Node.js 26. Import withLock, or run this with the number of steps to work.
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const checkTimeout = 5000, answerTimeout = 10_000; // milliseconds; both cover a restart of the node daemon
const noAnswer = "failed 125 no answer from the node daemon";
/** @type {Record<string, number>} */
const units = { ns: 1e-6, us: 1e-3, ms: 1, m: 60e3, h: 3600e3, d: 86400e3 };

/**
 * Returns the answer on one connection, or "" if that ends first.
 * @param {string} path
 * @param {string} request
 * @param {AbortSignal | undefined} signal
 * @returns {Promise<string>}
 */
async function askOnce(path, request, signal) {
  const connection = connect({ path, signal }).setEncoding("utf8");
  connection.write(request);
  let unread = "";
  try {
    for await (const data of connection) {
      if (data[0] === "\0") return "failed 125 the running node daemon is older than 0.7.0: restart it (systemctl restart gulm_noded)";
      const lines = (unread + data).split("\n");
      unread = lines.pop() ?? "";
      for (const line of lines) {
        if (!line.startsWith("waiting ")) return line;
        console.error(line);
      }
    }
  } catch (error) {
    if (/** @type {{code?: string}} */ (error).code === "EACCES") return `failed 125 this user may not use ${path}: add it to the group of the socket`;
    if (!["proof", "login", "drained"].some((trace) => existsSync(join(dirname(path), trace)))) {
      return `failed 125 no node daemon listens at ${path}, and none was started there (systemctl start gulm_noded)`;
    }
  }
  return "";
}

/**
 * Sends a request on one connection after the other, until it is answered. So no answer can be that to an earlier request.
 * @param {string} path
 * @param {number} patience
 * @param {...string} words
 * @returns {Promise<string>}
 */
async function ask(path, patience, ...words) {
  const request = words.map((word) => encodeURIComponent(word.toWellFormed())).join(" ") + "\n";
  const signal = patience < 2 ** 31 ? AbortSignal.timeout(Math.ceil(patience)) : undefined;
  for (let pause = 5; !signal?.aborted; pause = Math.min(2 * pause, 200)) {
    const answer = await askOnce(path, request, signal);
    if (answer) return answer;
    await sleep(pause);
  }
  return noAnswer;
}

/**
 * Returns how long to wait for a grant. A daemon that works ends a limited wait itself.
 * @param {string[]} flags
 * @returns {number}
 */
function patienceOf(flags) {
  const wait = [...["", ...flags].join("\0").matchAll(/\0--wait[\0=]([^\0]*)/g)].at(-1)?.[1];
  if (wait === undefined) return Infinity;
  return [...wait.matchAll(/(\d*\.?\d+)([a-z]*)/g)].reduce((sum, [, n, unit]) => sum + Number(n) * (units[unit] ?? 1000), answerTimeout);
}

/**
 * Calls work under the lock. Throws if the lock is not granted, or is not valid at the end. The error's status is that of gulm_tool run.
 * @param {string} name
 * @param {(lock: {token: bigint, slot: number, check: () => Promise<void>}) => Promise<void>} work
 * @param {string[]} flags those of gulm_tool run
 * @returns {Promise<void>}
 */
export async function withLock(name, work, flags = []) {
  const path = resolve(process.env.GULM_SOCKET || "/run/gulm/node.sock"), id = randomUUID();
  const failure = (/** @type {string} */ answer) => Object.assign(new Error(`lock ${name}: ${answer}`), { status: Number(answer.split(" ")[1]) || 125 });

  const granted = await ask(path, patienceOf(flags), "lock", "--id", id, "--lock", name, ...flags);
  if (granted === noAnswer) await ask(path, 250, "cancel", id); // the grant may be on its way
  if (granted === noAnswer && existsSync(join(dirname(path), "drained"))) throw failure("failed 124 this node is drained"); // its daemon may be stopped
  const [word, token, slot, grant] = granted.split(" ");
  if (word !== "locked") throw failure(granted);

  async function check() {
    const answer = await ask(path, checkTimeout, "check", grant);
    if (answer !== "valid") throw failure(answer);
  }

  async function release(/** @type {string} */ whyFailed) {
    const answer = await ask(path, 250, "release", grant, whyFailed);
    if (answer !== noAnswer) return answer;
    // The note releases the lock without the daemon, so that a lease does not end this program.
    await writeFile(join(dirname(path), "families", grant), "logged out\n", { flag: "r+" }).catch(() => {});
    return ask(path, answerTimeout, "release", grant, whyFailed);
  }

  try {
    await work({ token: BigInt(token), slot: Number(slot), check });
  } catch (error) {
    await release(String(error).slice(0, 200) || "failed");
    throw error;
  }
  const released = await release("");
  if (released !== "released") throw failure(released);
}

if (import.meta.main) {
  await withLock("report", async (lock) => {
    for (let step = 1; step <= Number(process.argv[2] ?? 3); step++) {
      await lock.check();
      console.log(`step ${step} with token ${lock.token}`);
      await sleep(200);
    }
  });
}
