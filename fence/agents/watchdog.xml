<?xml version="1.0" ?>
<resource-agent name="fence_watchdog" shortdesc="Fence agent that waits for the node's own watchdog">
<longdesc>Waits until the watchdog that the node has armed must have reset it. It touches no device and has no status action.</longdesc>
<parameters>
	<parameter name="action" unique="0" required="0"><content type="string" default="reboot" /><shortdesc lang="en">Fencing action</shortdesc></parameter>
	<parameter name="nodename" unique="0" required="0"><content type="string" /><shortdesc lang="en">Name of the node</shortdesc></parameter>
	<parameter name="armed_ms" unique="0" required="0"><content type="integer" /><shortdesc lang="en">Watchdog timeout that the node reported, milliseconds; sent by the fencer</shortdesc></parameter>
	<parameter name="expiry" unique="0" required="0"><content type="string" /><shortdesc lang="en">Silence after which the node is expired</shortdesc></parameter>
	<parameter name="expiry_ms" unique="0" required="0"><content type="integer" /><shortdesc lang="en">The same in milliseconds; sent by the fencer</shortdesc></parameter>
	<parameter name="watchdog_timeout" unique="0" required="0"><content type="string" /><shortdesc lang="en">Watchdog timeout if it is longer than reported</shortdesc></parameter>
	<parameter name="hardware_timeout" unique="0" required="0"><content type="string" default="5" /><shortdesc lang="en">Time by which the device may fire late</shortdesc></parameter>
	<parameter name="margin" unique="0" required="0"><content type="string" default="10" /><shortdesc lang="en">Reserve</shortdesc></parameter>
</parameters>
<actions>
	<action name="off" />
	<action name="reboot" />
	<action name="monitor" />
	<action name="metadata" />
</actions>
</resource-agent>
