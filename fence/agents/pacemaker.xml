<?xml version="1.0" ?>
<resource-agent name="fence_pacemaker" shortdesc="Fence agent that asks Pacemaker">
<longdesc>Asks the Pacemaker of this machine to fence a node with the devices of its own. It has no status action, since Pacemaker cannot be asked for the power of a node.</longdesc>
<parameters>
	<parameter name="action" unique="0" required="0"><content type="string" default="reboot" /><shortdesc lang="en">Fencing action</shortdesc></parameter>
	<parameter name="nodename" unique="0" required="0"><content type="string" /><shortdesc lang="en">Name of the node; sent by the fencer</shortdesc></parameter>
	<parameter name="plug" unique="0" required="0"><content type="string" /><shortdesc lang="en">Name of the node in Pacemaker if it has another one there</shortdesc></parameter>
</parameters>
<actions>
	<action name="off" />
	<action name="on" />
	<action name="reboot" />
	<action name="monitor" />
	<action name="metadata" />
</actions>
</resource-agent>
