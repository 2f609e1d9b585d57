<?xml version="1.0" ?>
<resource-agent name="fence_process" shortdesc="Fence agent whose power switch is a process group">
<longdesc>fence_process kills the process group that a pidfile names and waits until nothing of it runs. It is meant for tests, demonstrations and development.</longdesc>
<vendor-url></vendor-url>
<parameters>
	<parameter name="action" unique="0" required="1">
		<getopt mixed="-o, --action=[action]"/>
		<content type="string" default="reboot"/>
		<shortdesc lang="en">Fencing action</shortdesc>
	</parameter>
	<parameter name="nodename" unique="0" required="0">
		<getopt mixed="--nodename=[name]"/>
		<content type="string"/>
		<shortdesc lang="en">Name of the machine to be fenced</shortdesc>
	</parameter>
	<parameter name="pidfile_dir" unique="0" required="0">
		<getopt mixed="--pidfile-dir=[directory]"/>
		<content type="string"/>
		<shortdesc lang="en">Directory that holds NODENAME.pid</shortdesc>
	</parameter>
	<parameter name="pidfile" unique="0" required="0">
		<getopt mixed="--pidfile=[file]"/>
		<content type="string"/>
		<shortdesc lang="en">Pidfile of the machine, instead of a directory</shortdesc>
	</parameter>
	<parameter name="power_timeout" unique="0" required="0">
		<getopt mixed="--power-timeout=[seconds]"/>
		<content type="string" default="20"/>
		<shortdesc lang="en">Seconds until the process group must be gone</shortdesc>
	</parameter>
	<parameter name="delay" unique="0" required="0">
		<getopt mixed="--delay=[seconds]"/>
		<content type="string" default="0"/>
		<shortdesc lang="en">Seconds to wait before the power is cut</shortdesc>
	</parameter>
	<parameter name="fail_first" unique="0" required="0">
		<getopt mixed="--fail-first=[times]"/>
		<content type="integer" default="0"/>
		<shortdesc lang="en">How many times to fail before the first success</shortdesc>
	</parameter>
</parameters>
<actions>
	<action name="off"/>
	<action name="reboot"/>
	<action name="status"/>
	<action name="monitor"/>
	<action name="metadata"/>
</actions>
</resource-agent>
