# Every setting of qm that a release knows under options. Only the names matter.
apiVersion: homelab/v1
name: home
networks:
  lan: {range: 192.0.2.20-192.0.2.49}
guests:
  web:
    cpus: 2
    options: {
      acpi: 1, affinity: 0-1, allow-ksm: 1, amd-sev: 1, arch: 1, args: 1, audio0: 1, autostart: 1, balloon: 1, cdrom: 1, cpu: 1,
      cpulimit: 1, cpuunits: 1, freeze: 1, hotplug: 1, hugepages: 1, intel-tdx: 1, ivshmem: 1, keephugepages: 1, keyboard: 1,
      kvm: 1, localtime: 1, migrate_downtime: 1, migrate_speed: 1, numa: 1, numa0: 1, ostype: 1, parallel0: 1, protection: 1,
      reboot: 1, rng0: 1, serial0: socket, shares: 1, smp: 1, spice_enhancements: 1, startdate: 1, tablet: 1, tdf: 1,
      tpmstate0: 1, vga: 1, virtiofs0: 1, vmstatestorage: 1, watchdog: 1}
    disk:
      size: 10GiB
      options: {
        aio: native, cache: none, detect_zeroes: 1, discard: on, iothread: 1, product: 1, queues: 1, replicate: 1, rerror: stop,
        ro: 1, scsiblock: 1, serial: 1, shared: 1, snapshot: 1, ssd: 1, vendor: 1, werror: stop, wwn: 1, bps: 1, bps_rd: 1,
        bps_wr: 1, bps_max_length: 1, bps_rd_length: 1, bps_wr_length: 1, bps_rd_max_length: 1, bps_wr_max_length: 1, mbps: 1,
        mbps_rd: 1, mbps_wr: 1, mbps_max: 1, mbps_rd_max: 1, mbps_wr_max: 1, iops: 1, iops_rd: 1, iops_wr: 1, iops_max: 1,
        iops_rd_max: 1, iops_wr_max: 1, iops_max_length: 1, iops_rd_length: 1, iops_wr_length: 1, iops_rd_max_length: 1,
        iops_wr_max_length: 1, model: 1}
    networks:
      - network: lan
        options: {
          firewall: 1, host-tunnel: 1, link_down: 1, queues: 1, rate: 1, trunks: 1}
