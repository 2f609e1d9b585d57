// The last hour.

import {add} from './dom.js';
import {clock, moment, paged, quiet} from './parts.js';

const HOUR = 3600000;
const phaseNames = {fence: 'failed, locks retained', replay: 'journal to be replayed', away: 'not back', outage: 'no master'};

// band draws the phases of an incident within the hour, in percent of its width.
function band(phases, now) {
  const at = ms => Math.max(0, Math.min(100, 100 * (1 - (now - ms) / HOUR)));
  const bars = phases.map(f => {
    const from = at(f.from_ms), width = Math.max(.4, at(f.to_ms || now) - from);
    return add('svg:rect', {class: f.kind, x: Math.min(from, 99.6).toFixed(1) + '%', width: width.toFixed(1) + '%', y: f.kind === 'away' ? 7 : 3, height: f.kind === 'away' ? 3 : 11});
  });
  return add('svg:svg', {class: 'band', height: 17, 'aria-hidden': 'true'}, bars);
}

// opened has the IDs of the incidents that the reader has opened.
export function hour(a, opened) {
  const now = a.now_ms;
  const dropped = a.events_from_ms > now - HOUR ? quiet(`The lock servers have dropped the events before ${clock(a.events_from_ms)}, so earlier elections are missing.`) : null;
  if (!a.incidents.length) return [quiet('No failure, election or outage is on record for this hour.'), dropped];
  const kinds = [...new Set(a.incidents.flatMap(x => x.phases ?? []).map(f => f.kind))];
  const incident = x => add('li', {class: x.bad ? 'urgent' : undefined, 'data-key': x.id},
    add('details', {'data-key': x.id, open: opened.includes(x.id)},
      add('summary', {'data-key': x.id}, add('span', {class: 'when'}, clock(x.from_ms)),
        add('span', {class: 'what'}, add('strong', {}, x.title + '.'), add('span', {class: 'quiet'}, x.story)), band(x.phases ?? [], now)),
      add('ol', {}, x.steps.map(s => moment(s.at_ms, s.bad, s.text)))));
  return [
    add('div', {class: 'scale', 'aria-hidden': 'true'}, [60, 30, 0].map(m => add('span', {}, clock(now - m * 60000)))),
    paged('incidents', add('ul', {class: 'incidents'}, a.incidents.map(incident))),
    add('p', {class: 'legend quiet', 'aria-hidden': 'true'}, kinds.map(k => add('span', {}, add('i', {class: k}), phaseNames[k]))), dropped];
}
