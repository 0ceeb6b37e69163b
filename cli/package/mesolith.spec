# Packages the tree that cli/package/build has staged. That script defines package_version, staged and scriptlets.

# RHEL 8 has rpm 4.14, which reads only format 4. FIPS mode rejects MD5 file digests.
%global _rpmformat 4
%global _binary_filedigest_algorithm 8
# The staged files are already stripped and compressed.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

Name: mesolith
Version: %{package_version}
Release: 1
Summary: Cluster manager compatible with Apache Mesos
License: Apache-2.0
Provides: mesos
Conflicts: mesos
Recommends: ca-certificates, containernetworking-plugins, iptables, nftables, restic, rsync, wireguard-tools

%description
The master, agent, command-line client and libmesos.so. The services read the
configuration of the Mesos packages from /etc/mesos* and /etc/default.

%install
cp -al "%{staged}/." "%{buildroot}"
cd "%{buildroot}"
# Older versions of rpm find the requirements of executable files only.
install -D -m 755 usr/lib/libmesos.so usr/lib64/libmesos.so
# The agent and existing configurations expect the library in /usr/lib.
ln -sf ../lib64/libmesos.so usr/lib/libmesos.so

# The scriptlets are the .deb's maintainer scripts. $1 is the number of versions that remain installed.
%post
set -- configure
%include %{scriptlets}/postinst

%preun
if [ "$1" = 0 ]; then set -- remove; else set -- upgrade; fi
%include %{scriptlets}/prerm

%postun
if [ "$1" = 0 ]; then set -- purge; else set -- upgrade; fi
%include %{scriptlets}/postrm

%files
%dir /etc/mesos*
/usr/bin/*
/usr/sbin/*
/usr/lib/libmesos.so
/usr/lib64/libmesos.so
/usr/lib/systemd/system/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
/usr/share/man/man1/*
/usr/share/mesolith
%dir /usr/share/doc/mesolith
%doc /usr/share/doc/mesolith/*.md
%doc /usr/share/doc/mesolith/docs
%license /usr/share/doc/mesolith/*LICENSE*
%license /usr/share/doc/mesolith/NOTICE
